//! The values of the rule language. They are those of JSON, but texts may hold any bytes, and integers may exceed 64 bits.

mod encoding;
pub(crate) mod number;
mod order;
pub(crate) mod print;
pub(crate) mod strict;

use std::borrow::Cow;

use num_bigint::BigInt;

use crate::fault::{Budget, DEPTH_MAX, Fault};

/// The bytes of a text or key. They need not be UTF-8.
pub type Text<'a> = Cow<'a, [u8]>;

/// The size of one `Value` in bytes, without its heap data.
pub(crate) const VALUE_BYTES: usize = size_of::<Value>();

/// A value of the rule language: a column, a result, or a part of either. `==` is strict: 1 differs from 1.0.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Value<'a> {
    /// The value of a column or key that does not exist. Only lenient templates show it as the text `undefined`.
    #[default]
    Missing,
    Null,
    Bool(bool),
    Int(i64),
    /// An integer that does not fit `Int`.
    BigInt(Box<BigInt>),
    /// A finite number.
    Float(f64),
    Text(Text<'a>),
    /// A result of `subbits` that does not fill whole bytes: the bytes, and the number of unused low bits in the last one.
    Bits(Box<[u8]>, u8),
    /// A result of `mongo_date`: milliseconds since 1970.
    Date(i64),
    Array(Vec<Value<'a>>),
    Object(Object<'a>),
}

impl<'a> Value<'a> {
    /// Creates an object. If a key occurs several times, the last value wins.
    pub fn object<K: Into<Cow<'a, str>>>(members: impl IntoIterator<Item = (K, Value<'a>)>) -> Value<'a> {
        Value::Object(members.into_iter().map(|(key, value)| (str_to_text(key.into()), value)).collect())
    }

    /// Makes an array.
    pub fn array(items: impl IntoIterator<Item = Value<'a>>) -> Value<'a> {
        Value::Array(items.into_iter().collect())
    }

    /// Returns a member of an object.
    pub fn get(&self, key: &str) -> Option<&Value<'a>> {
        if let Value::Object(object) = self { object.get(key.as_bytes()) } else { None }
    }

    /// Returns the bytes of a text.
    pub fn as_bytes(&self) -> Option<&[u8]> {
        if let Value::Text(text) = self { Some(text) } else { None }
    }

    /// Returns the string if the value is a text in valid UTF-8.
    pub fn as_str(&self) -> Option<&str> {
        str::from_utf8(self.as_bytes()?).ok()
    }

    /// Copies all borrowed data, so that the value owns it.
    pub fn into_owned(self) -> Value<'static> {
        match self {
            Value::Missing => Value::Missing,
            Value::Null => Value::Null,
            Value::Bool(it) => Value::Bool(it),
            Value::Int(it) => Value::Int(it),
            Value::BigInt(it) => Value::BigInt(it),
            Value::Float(it) => Value::Float(it),
            Value::Text(text) => text.into_owned().into(),
            Value::Bits(bytes, unused) => Value::Bits(bytes, unused),
            Value::Date(it) => Value::Date(it),
            Value::Array(items) => Value::array(items.into_iter().map(Value::into_owned)),
            Value::Object(Object(members)) => Value::Object(Object(
                members.into_iter().map(|(key, value)| (key.into_owned().into(), value.into_owned())).collect(),
            )),
        }
    }

    /// Returns an equal value. A text is borrowed instead of copied.
    #[inline]
    pub(crate) fn as_borrowed(&self) -> Value<'_> {
        match self {
            Value::Int(it) => Value::Int(*it),
            Value::Text(text) => Value::Text(Cow::Borrowed(text)),
            other => other.clone(),
        }
    }

    /// Returns the name of the type for an error message. Error messages never show the data of a client.
    pub(crate) fn type_name(&self) -> &'static str {
        match self {
            Value::Missing => "a missing value",
            Value::Null => "null",
            Value::Bool(_) => "a boolean",
            Value::Int(_) => "an integer",
            Value::BigInt(_) => "an integer beyond 64 bits",
            Value::Float(_) => "a decimal",
            Value::Text(_) => "a text",
            Value::Bits(..) => "a bit string",
            Value::Date(_) => "a date",
            Value::Array(_) => "an array",
            Value::Object(_) => "an object",
        }
    }

    /// Returns the fault for a value of the wrong type.
    #[cold]
    pub(crate) fn type_error(&self, expected: &str) -> Fault {
        Fault::new(format!("expected {expected}, found {}", self.type_name()))
    }

    /// Charges the size of the value to the rule's execution budget, and checks its nesting depth. Borrowed bytes count too,
    /// because an action will copy them.
    #[inline]
    pub(crate) fn charge(&self, budget: &mut Budget) -> Result<(), Fault> {
        match self {
            Value::Missing | Value::Bool(_) | Value::Int(_) | Value::Float(_) => Ok(()),
            _ => self.charge_with_depth_limit(DEPTH_MAX, budget),
        }
    }

    fn charge_with_depth_limit(&self, depth: usize, budget: &mut Budget) -> Result<(), Fault> {
        match self {
            Value::Text(text) => budget.spend_bytes(text.len()),
            Value::Bits(bytes, _) => budget.spend_bytes(bytes.len()),
            // A big integer costs CPU steps of the budget, because multiplying and printing it cost more than its memory.
            Value::BigInt(it) => budget.spend_steps(it.bits() as usize / 2),
            Value::Array(_) | Value::Object(_) if depth == 0 => Err(Fault::too_deep()),
            Value::Array(items) => {
                budget.spend_bytes(items.len() * VALUE_BYTES)?;
                items.iter().try_for_each(|item| item.charge_with_depth_limit(depth - 1, budget))
            }
            Value::Object(object) => object.iter().try_for_each(|(key, value)| {
                budget.spend_bytes(2 * VALUE_BYTES + key.len())?;
                value.charge_with_depth_limit(depth - 1, budget)
            }),
            _ => Ok(()),
        }
    }
}

fn str_to_text(text: Cow<'_, str>) -> Text<'_> {
    match text {
        Cow::Borrowed(text) => text.as_bytes().into(),
        Cow::Owned(text) => text.into_bytes().into(),
    }
}

macro_rules! conversions {
    ($($type:ty => |$it:ident| $value:expr,)*) => {$(
        impl<'a> From<$type> for Value<'a> {
            #[inline]
            fn from($it: $type) -> Value<'a> {
                $value
            }
        }
    )*};
}

conversions! {
    &'a str => |it| Value::Text(it.as_bytes().into()),
    &'a [u8] => |it| Value::Text(it.into()),
    String => |it| Value::Text(it.into_bytes().into()),
    Vec<u8> => |it| Value::Text(it.into()),
    Cow<'a, str> => |it| Value::Text(str_to_text(it)),
    bool => |it| Value::Bool(it),
    i64 => |it| Value::Int(it),
    u64 => |it| i64::try_from(it).map_or_else(|_| i128::from(it).into(), Value::Int),
    usize => |it| (it as u64).into(),
    i128 => |it| i64::try_from(it).map_or_else(|_| BigInt::from(it).into(), Value::Int),
    BigInt => |it| i64::try_from(&it).map_or_else(|_| Value::BigInt(Box::new(it)), Value::Int),
}

impl<'a, T: Into<Value<'a>>> From<Option<T>> for Value<'a> {
    fn from(value: Option<T>) -> Value<'a> {
        value.map_or(Value::Missing, Into::into)
    }
}

/// The members of an object, sorted by their keys, which are unique.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Object<'a>(Vec<(Text<'a>, Value<'a>)>);

impl<'a> Object<'a> {
    /// Returns the value of a key.
    pub fn get(&self, key: &[u8]) -> Option<&Value<'a>> {
        self.position(key).ok().map(|at| &self.0[at].1)
    }

    pub(crate) fn get_mut(&mut self, key: &[u8]) -> Option<&mut Value<'a>> {
        self.position(key).ok().map(|at| &mut self.0[at].1)
    }

    pub(crate) fn remove(&mut self, key: &[u8]) -> Option<Value<'a>> {
        self.position(key).ok().map(|at| self.0.remove(at).1)
    }

    pub(crate) fn from_sorted(members: Vec<(Text<'a>, Value<'a>)>) -> Object<'a> {
        debug_assert!(members.is_sorted_by(|a, b| a.0 < b.0), "the keys ascend");
        Object(members)
    }

    /// Returns the members in the order of their keys.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&[u8], &Value<'a>)> + ExactSizeIterator {
        self.0.iter().map(|(key, value)| (&**key, value))
    }

    /// Returns a mutable reference to the value of a key. A new key is inserted with the value `Missing`.
    pub fn entry(&mut self, key: Text<'a>) -> &mut Value<'a> {
        let at = self.position(&key).unwrap_or_else(|at| {
            self.0.insert(at, (key, Value::Missing));
            at
        });
        &mut self.0[at].1
    }

    fn position(&self, key: &[u8]) -> Result<usize, usize> {
        self.0.binary_search_by(|(other, _)| (**other).cmp(key))
    }
}

impl<'a> From<Vec<(Text<'a>, Value<'a>)>> for Object<'a> {
    fn from(mut members: Vec<(Text<'a>, Value<'a>)>) -> Self {
        if !members.is_sorted_by(|a, b| a.0 < b.0) {
            // After the reversal and a stable sort, the last of several equal keys comes first, so `dedup_by` keeps it.
            members.reverse();
            members.sort_by(|a, b| a.0.cmp(&b.0));
            members.dedup_by(|a, b| a.0 == b.0);
        }
        Object(members)
    }
}

impl<'a> FromIterator<(Text<'a>, Value<'a>)> for Object<'a> {
    fn from_iter<I: IntoIterator<Item = (Text<'a>, Value<'a>)>>(members: I) -> Self {
        Vec::from_iter(members).into()
    }
}
