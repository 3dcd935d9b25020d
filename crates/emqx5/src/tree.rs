//! The values of a configuration as a tree. Each value knows the line or the variable that has set it.

mod members;

use config::Origin;
use serde_json::Value as Json;

use members::Members;

/// A value and its origin. The origin of an object or a list is the place that has named it first.
#[derive(Debug, Clone, PartialEq)]
pub struct Tree {
    pub(crate) value: Value,
    pub(crate) origin: Origin,
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Value {
    /// Unsets the value of an earlier layer.
    Null,
    Bool(bool),
    /// The digits of a whole number or a fraction.
    Number(String),
    Text(String),
    List(Vec<Tree>),
    Object(Members),
}

impl Tree {
    pub(crate) fn empty(origin: Origin) -> Tree {
        Tree { value: Value::Object(Members::default()), origin }
    }

    /// Converts JSON. All values get the same origin.
    pub fn from_json(json: &Json, origin: &Origin) -> Tree {
        let value = match json {
            Json::Null => Value::Null,
            Json::Bool(flag) => Value::Bool(*flag),
            Json::Number(number) => Value::Number(number.to_string()),
            Json::String(text) => Value::Text(text.clone()),
            Json::Array(items) => Value::List(items.iter().map(|item| Tree::from_json(item, origin)).collect()),
            Json::Object(members) => {
                Value::Object(members.iter().map(|(name, it)| (name.clone(), Tree::from_json(it, origin))).collect())
            }
        };
        Tree { value, origin: origin.clone() }
    }

    pub fn to_json(&self) -> Json {
        match &self.value {
            Value::Null => Json::Null,
            Value::Bool(flag) => Json::Bool(*flag),
            Value::Number(digits) => digits.parse().map_or_else(|_| Json::String(digits.clone()), Json::Number),
            Value::Text(text) => Json::String(text.clone()),
            Value::List(items) => items.iter().map(Tree::to_json).collect(),
            Value::Object(members) => members.iter().map(|(name, it)| (name.clone(), it.to_json())).collect(),
        }
    }

    /// Puts this value into one object for each word of `path`.
    pub(crate) fn nested_under(self, path: &[String], origin: &Origin) -> Tree {
        let wrap = |inner, word: &String| Tree {
            value: Value::Object(vec![(word.clone(), inner)].into()),
            origin: origin.clone(),
        };
        path.iter().rev().fold(self, wrap)
    }

    /// Returns true for a text, a number or a truth value.
    pub(crate) fn is_scalar(&self) -> bool {
        matches!(self.value, Value::Text(_) | Value::Number(_) | Value::Bool(_))
    }

    pub(crate) fn members(&self) -> &[(String, Tree)] {
        match &self.value {
            Value::Object(members) => members,
            _ => &[],
        }
    }

    pub fn member(&self, name: &str) -> Option<&Tree> {
        if let Value::Object(members) = &self.value { members.find(name) } else { None }
    }

    pub fn remove(&mut self, name: &str) {
        if let Value::Object(members) = &mut self.value {
            members.retain(|known, _| known != name);
        }
    }

    /// Returns the elements of a list or the members of an object, each with its word in a key. Elements count from 1.
    pub(crate) fn children(&self) -> Vec<(String, &Tree)> {
        match &self.value {
            Value::List(items) => items.iter().enumerate().map(|(at, item)| ((at + 1).to_string(), item)).collect(),
            _ => self.members().iter().map(|(name, member)| (name.clone(), member)).collect(),
        }
    }

    /// Lays a later value over this one. Objects merge, and an object whose names are numbers changes those elements of a
    /// list. Every other value, also a list, replaces the earlier one.
    pub(crate) fn merge(&mut self, later: Tree) {
        self.merge_measuring(later, &mut 0);
    }

    /// Like [`Tree::merge`]. Raises `widest` to the number of members of each object that it changes.
    pub(crate) fn merge_measuring(&mut self, later: Tree, widest: &mut usize) {
        match (&mut self.value, later.value) {
            (Value::Object(members), Value::Object(more)) => {
                for (name, member) in more.into_vec() {
                    match members.find_mut(&name) {
                        Some(earlier) => earlier.merge_measuring(member, widest),
                        None => members.push(name, member),
                    }
                }
                *widest = members.len().max(*widest);
            }
            (Value::List(items), Value::Object(more)) if more.iter().all(|(name, _)| position(name).is_some()) => {
                let mut more = more.into_vec();
                more.sort_by_cached_key(|(name, _)| position(name));
                for (name, member) in more {
                    match position(&name).and_then(|at| items.get_mut(at)) {
                        Some(earlier) => earlier.merge_measuring(member, widest),
                        None => items.push(member),
                    }
                }
            }
            (_, value) => *self = Tree { value, origin: later.origin },
        }
    }

    /// Replaces the value at `path`, and leaves its neighbours as they are.
    pub(crate) fn replace(&mut self, path: &[String], value: Tree) {
        let origin = value.origin.clone();
        let Some((word, rest)) = path.split_first() else {
            *self = value;
            return;
        };
        let child = match &mut self.value {
            Value::List(items) => position(word).and_then(|at| items.get_mut(at)),
            Value::Object(members) => members.find_mut(word),
            _ => None,
        };
        match child {
            Some(child) => child.replace(rest, value),
            None => self.merge(value.nested_under(path, &origin)),
        }
    }

    /// Calls `visit` for this value and all below it.
    pub(crate) fn visit<'a>(&'a self, visit: &mut impl FnMut(&'a Tree)) {
        visit(self);
        match &self.value {
            Value::List(items) => items.iter().for_each(|item| item.visit(visit)),
            _ => self.members().iter().for_each(|(_, member)| member.visit(visit)),
        }
    }
}

/// Returns the index for a word of a key that names an element of a list.
pub(crate) fn position(word: &str) -> Option<usize> {
    word.parse::<usize>().ok()?.checked_sub(1)
}
