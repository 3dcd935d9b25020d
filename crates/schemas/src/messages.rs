//! The message types of a Protobuf schema, as tables for a decoder.

/// All types of some files. They name each other by their indexes.
#[derive(Debug, Default)]
pub struct Messages {
    pub all: Vec<Message>,
    /// The values of each enum, by ascending numbers.
    pub enums: Vec<Vec<(i32, String)>>,
    /// The index of each message of the uploaded files.
    pub(crate) own: Vec<usize>,
}

#[derive(Debug)]
pub struct Message {
    /// With its package.
    pub name: String,
    /// Sorted by name, like the members of an object.
    pub fields: Vec<Field>,
    /// The number and the index of each field, ascending.
    pub numbers: Vec<(u32, usize)>,
    /// The encoded fields whose `[default = …]` holds unless a payload has them.
    pub defaults: Vec<u8>,
    pub standard: Option<StandardType>,
}

/// A type of `google.protobuf` that has a JSON form of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StandardType {
    Timestamp,
    Struct,
    ListValue,
    Value,
}

#[derive(Debug)]
pub struct Field {
    /// An extension has its full name in square brackets, as in the JSON of Protobuf.
    pub name: String,
    pub number: u32,
    pub kind: FieldType,
    pub shape: Shape,
    /// True for a message that has a tag at each end, and no length.
    pub is_group: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// A field of proto3 that is not sent if it has its default value.
    Implicit,
    Optional,
    Required,
    /// A member of the `oneof` with this number.
    OneOf(usize),
    Repeated,
    /// Repeated, and written in one piece.
    Packed,
    /// Repeated messages of `key` and `value`.
    Map,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldType {
    Double,
    Float,
    Int32,
    Int64,
    Uint32,
    Uint64,
    Sint32,
    Sint64,
    Fixed32,
    Fixed64,
    Sfixed32,
    Sfixed64,
    Bool,
    String,
    /// A string of proto2, which need not be UTF-8.
    LooseString,
    Bytes,
    Enum(usize),
    Message(usize),
}

impl Messages {
    /// Finds a type by its full name, or by an end of it that only one type of the uploaded files has.
    pub fn find(&self, name: &str) -> Result<usize, String> {
        let has_end = |at: &&usize| self.all[**at].name.strip_suffix(name).is_some_and(|rest| rest.ends_with('.'));
        let mut similar = self.own.iter().filter(has_end);
        match (self.own.iter().find(|at| self.all[**at].name == name), similar.next(), similar.next()) {
            (Some(at), ..) | (None, Some(at), None) => Ok(*at),
            (None, Some(_), Some(_)) => Err(format!("several messages are named {name:.60}; add the package")),
            (None, None, _) => Err(format!("there is no message {name:.60}; there are: {}", self.first_names())),
        }
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.own.iter().map(|at| &*self.all[*at].name)
    }

    pub(crate) fn first_names(&self) -> String {
        Vec::from_iter(self.names().take(10)).join(", ")
    }
}

impl Message {
    #[inline]
    pub fn index_of(&self, number: u32) -> Option<usize> {
        // Most messages number their fields from 1 without a gap.
        match self.numbers.get((number as usize).wrapping_sub(1)) {
            Some(&(own, index)) if own == number => Some(index),
            _ => self.numbers.binary_search_by_key(&number, |it| it.0).ok().map(|at| self.numbers[at].1),
        }
    }
}
