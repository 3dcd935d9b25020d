//! Refuses a parsed file for which the compiler would need far more than its size.

use prost_reflect::prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto};

/// The compiler copies the full name of a type for each of its members. All full names of a schema may have this many bytes, and
/// the second number for each byte of its code.
const NAME_BYTES_MIN: usize = 64 << 10;
const NAME_BYTES_PER_BYTE: usize = 16;

/// The bytes that further full names of a schema may take.
pub(crate) struct Work(usize);

impl Work {
    pub(crate) fn new(code_bytes: usize) -> Work {
        Work(NAME_BYTES_MIN + NAME_BYTES_PER_BYTE * code_bytes)
    }

    pub(crate) fn check(&mut self, file: &FileDescriptorProto) -> Result<(), String> {
        let scope = self.name(0, file.package())?;
        for service in &file.service {
            let inner = self.name(scope, service.name())?;
            service.method.iter().try_for_each(|it| self.name(inner, it.name()).map(drop))?;
        }
        self.members(scope, &file.message_type, &file.enum_type, &file.extension)
    }

    /// `scope` is the length of the full name around the members.
    fn members(
        &mut self,
        scope: usize,
        messages: &[DescriptorProto],
        enums: &[EnumDescriptorProto],
        extensions: &[FieldDescriptorProto],
    ) -> Result<(), String> {
        extensions.iter().try_for_each(|it| self.name(scope, it.name()).map(drop))?;
        for message in messages {
            let inner = self.name(scope, message.name())?;
            let mut names =
                message.field.iter().map(|it| it.name()).chain(message.oneof_decl.iter().map(|it| it.name()));
            names.try_for_each(|name| self.name(inner, name).map(drop))?;
            let reserved = message.reserved_range.iter().map(|it| (it.start(), it.end().saturating_sub(1)));
            let for_extensions = message.extension_range.iter().map(|it| (it.start(), it.end().saturating_sub(1)));
            check_ranges(message.name(), reserved.chain(for_extensions))?;
            self.members(inner, &message.nested_type, &message.enum_type, &message.extension)?;
        }
        for choice in enums {
            let inner = self.name(scope, choice.name())?;
            choice.value.iter().try_for_each(|it| self.name(inner, it.name()).map(drop))?;
            check_ranges(choice.name(), choice.reserved_range.iter().map(|it| (it.start(), it.end())))?;
        }
        Ok(())
    }

    /// Spends a full name, and returns its length.
    fn name(&mut self, scope: usize, name: &str) -> Result<usize, String> {
        let len = scope + 1 + name.len();
        self.0 =
            self.0.checked_sub(len).ok_or("the names of its package and its types are too long for so many members")?;
        Ok(len)
    }
}

/// The compiler would report each member once for each range that has its number. `protoc` refuses an overlap too.
fn check_ranges(name: &str, ranges: impl Iterator<Item = (i32, i32)>) -> Result<(), String> {
    let mut ranges = Vec::from_iter(ranges);
    ranges.sort_unstable();
    match ranges.array_windows().find(|[(_, last), (next, _)]| next <= last) {
        Some([_, (number, _)]) => Err(format!("{name:.60} has the number {number} in two of its ranges")),
        None => Ok(()),
    }
}
