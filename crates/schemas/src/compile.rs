//! Compiles `.proto` files with protox.

use std::collections::BTreeMap;

use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};
use prost_reflect::{Cardinality, DescriptorPool, FieldDescriptor, Kind, MessageDescriptor, Syntax};
use protox::file::{File, FileResolver, GoogleFileResolver};

use crate::messages::{Field, FieldType, Message, Messages, Shape, StandardType};

/// The limits of all files of one schema.
pub const FILES_MAX: usize = 32;
pub const SOURCE_BYTES_MAX: usize = 256 << 10;
/// The compiler recurses on brackets and on the parts of a name.
const NESTING_MAX: usize = 64;
/// The compiler copies the full name of a type for each of its members.
const NAME_BYTES_MAX: usize = 512;
/// The compiler follows each path through public imports, and the paths can double with two more imports.
const PUBLIC_IMPORTS_MAX: usize = 32;

struct Uploaded(BTreeMap<String, String>);

impl FileResolver for Uploaded {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        match self.0.get(name) {
            Some(source) => File::from_source(name, source.trim_start_matches('\u{feff}')),
            None => GoogleFileResolver::new().open_file(name),
        }
    }
}

/// An error begins with its file and line, if it has them.
pub(crate) fn compile(files: &BTreeMap<String, String>) -> Result<Messages, String> {
    if !(1..=FILES_MAX).contains(&files.len()) || files.values().map(String::len).sum::<usize>() > SOURCE_BYTES_MAX {
        return Err(format!("a schema has 1 to {FILES_MAX} .proto files, with {} kB in all", SOURCE_BYTES_MAX >> 10));
    }
    for (name, source) in files {
        let is_plain =
            |part: &str| !["", ".", ".."].contains(&part) && !part.contains(|c: char| c.is_control() || c == '\\');
        if name.len() > 255 || !name.split('/').all(is_plain) {
            return Err("a file needs the name by which it is imported, such as common/units.proto".into());
        } else if let Some(line) = line_with_deep_nesting(source) {
            return Err(format!("{name}:{line}: brackets or names are nested deeper than {NESTING_MAX} levels"));
        }
    }
    check_work(files)?;
    let mut compiler = protox::Compiler::with_file_resolver(Uploaded(files.clone()));
    // Only its debug form has the place.
    compiler.open_files(files.keys()).map_err(|error| explain(format!("{error:?}")))?;
    tables(&compiler.descriptor_pool(), files)
}

/// Refuses files for which the compiler would need far more than their size. It reports the mistakes of syntax itself.
fn check_work(files: &BTreeMap<String, String>) -> Result<(), String> {
    let (resolver, mut public_imports) = (Uploaded(files.clone()), 0);
    for file in files.keys().filter_map(|name| resolver.open_file(name).ok()) {
        let (name, parsed) = (file.name(), file.file_descriptor_proto());
        public_imports += parsed.public_dependency.len();
        if longest_full_name(parsed) > NAME_BYTES_MAX {
            return Err(format!("{name}: the name of a type, with its package, has more than {NAME_BYTES_MAX} bytes"));
        } else if public_imports > PUBLIC_IMPORTS_MAX {
            return Err(format!("{name}: a schema has at most {PUBLIC_IMPORTS_MAX} public imports"));
        }
    }
    Ok(())
}

fn longest_full_name(file: &FileDescriptorProto) -> usize {
    fn of_message(message: &DescriptorProto) -> usize {
        let inner =
            message.nested_type.iter().map(of_message).chain(message.enum_type.iter().map(|it| it.name().len()));
        message.name().len() + inner.max().map_or(0, |len| 1 + len)
    }
    let others = file.enum_type.iter().map(|it| it.name()).chain(file.service.iter().map(|it| it.name()));
    file.package().len() + 1 + file.message_type.iter().map(of_message).chain(others.map(str::len)).max().unwrap_or(0)
}

/// Replaces two messages of the compiler that mislead.
fn explain(error: String) -> String {
    match error.split_once(": ") {
        Some((place, why)) if why.contains("found 'edition'") => {
            format!("{place}: editions are not supported; use proto2 or proto3")
        }
        Some((place, "invalid group name")) => format!("{place}: an import is a relative path without `..` or `\\`"),
        _ => error,
    }
}

fn line_with_deep_nesting(source: &str) -> Option<usize> {
    let (mut rest, mut brackets, mut dots) = (source.as_bytes(), 0_usize, 0);
    while let Some((byte, after)) = rest.split_first() {
        let find = |end: &[u8]| after.windows(end.len()).position(|it| it == end).unwrap_or(after.len());
        let mut skipped = 0;
        match (byte, after.first()) {
            (b'/', Some(b'*')) => {
                skipped = after[1..].windows(2).position(|it| it == b"*/").map_or(after.len(), |at| at + 3)
            }
            (b'/', Some(b'/')) | (b'#', _) => skipped = find(b"\n"),
            (b'"' | b'\'', _) => {
                while after.get(skipped).is_some_and(|it| it != byte && *it != b'\n') {
                    skipped += 1 + usize::from(after[skipped] == b'\\');
                }
                skipped += 1;
            }
            (b'{' | b'<' | b'[', _) => brackets += 1,
            (b'}' | b'>' | b']', _) => brackets = brackets.saturating_sub(1),
            (b'.', _) => dots += 1,
            (b';' | b',' | b':', _) => dots = 0,
            _ => {}
        }
        if brackets.max(dots) > NESTING_MAX {
            return Some(source.as_bytes()[..source.len() - after.len()].split(|it| *it == b'\n').count());
        }
        rest = after.get(skipped..).unwrap_or_default();
    }
    None
}

fn tables(pool: &DescriptorPool, files: &BTreeMap<String, String>) -> Result<Messages, String> {
    let messages = BTreeMap::from_iter(pool.all_messages().map(|it| it.full_name().to_owned()).zip(0..));
    let enums = BTreeMap::from_iter(pool.all_enums().map(|it| it.full_name().to_owned()).zip(0..));
    let mut tables = Messages::default();
    for descriptor in pool.all_messages() {
        if files.contains_key(descriptor.parent_file().name()) && !descriptor.is_map_entry() {
            tables.own.push(tables.all.len());
        }
        tables.all.push(message(&descriptor, |kind| match kind {
            Kind::Message(it) => FieldType::Message(messages[it.full_name()]),
            Kind::Enum(it) => FieldType::Enum(enums[it.full_name()]),
            Kind::String if descriptor.parent_file().syntax() == Syntax::Proto2 => FieldType::LooseString,
            scalar => SCALARS.into_iter().find(|(own, _)| *own == scalar).map_or(FieldType::Bytes, |it| it.1),
        })?);
    }
    for descriptor in pool.all_enums() {
        let values = descriptor.enum_descriptor_proto().value.iter();
        let mut values = Vec::from_iter(values.map(|it| (it.number(), it.name().to_owned())));
        values.sort_by_key(|(number, _)| *number);
        tables.enums.push(values);
    }
    Ok(tables)
}

const SCALARS: [(Kind, FieldType); 14] = [
    (Kind::Double, FieldType::Double),
    (Kind::Float, FieldType::Float),
    (Kind::Int32, FieldType::Int32),
    (Kind::Int64, FieldType::Int64),
    (Kind::Uint32, FieldType::Uint32),
    (Kind::Uint64, FieldType::Uint64),
    (Kind::Sint32, FieldType::Sint32),
    (Kind::Sint64, FieldType::Sint64),
    (Kind::Fixed32, FieldType::Fixed32),
    (Kind::Fixed64, FieldType::Fixed64),
    (Kind::Sfixed32, FieldType::Sfixed32),
    (Kind::Sfixed64, FieldType::Sfixed64),
    (Kind::Bool, FieldType::Bool),
    (Kind::String, FieldType::String),
];

fn message(descriptor: &MessageDescriptor, type_of: impl Fn(Kind) -> FieldType) -> Result<Message, String> {
    if let Some(group) = descriptor.fields().find(FieldDescriptor::is_group) {
        return Err(format!("{} is a group, which is not supported; use a nested message", group.full_name()));
    }
    let field = |it: FieldDescriptor| Field {
        name: it.name().to_owned(),
        number: it.number(),
        kind: type_of(it.kind()),
        shape: shape_of(&it),
    };
    let mut fields = Vec::from_iter(descriptor.fields().map(field));
    fields.sort_by(|a, b| a.name.cmp(&b.name));
    let mut numbers = Vec::from_iter(fields.iter().map(|it| it.number).zip(0..));
    numbers.sort_unstable();
    let name = descriptor.full_name().to_owned();
    let standard = match &*name {
        "google.protobuf.Timestamp" => Some(StandardType::Timestamp),
        "google.protobuf.Struct" => Some(StandardType::Struct),
        "google.protobuf.ListValue" => Some(StandardType::ListValue),
        "google.protobuf.Value" => Some(StandardType::Value),
        _ => None,
    };
    Ok(Message { name, fields, numbers, standard })
}

fn shape_of(field: &FieldDescriptor) -> Shape {
    let proto = field.field_descriptor_proto();
    match field.cardinality() {
        Cardinality::Repeated if field.is_map() => Shape::Map,
        Cardinality::Repeated if field.is_packed() => Shape::Packed,
        Cardinality::Repeated => Shape::Repeated,
        Cardinality::Required => Shape::Required,
        _ if field.parent_message().is_map_entry() || !field.supports_presence() => Shape::Implicit,
        _ => proto
            .oneof_index
            .filter(|_| !proto.proto3_optional())
            .map_or(Shape::Optional, |at| Shape::OneOf(at as usize)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(files: &[(&str, &str)]) -> Result<Vec<String>, String> {
        let files = files.iter().map(|(name, source)| ((*name).to_owned(), (*source).to_owned())).collect();
        compile(&files).map(|all| all.names().map(str::to_owned).collect())
    }

    #[test]
    fn an_import_finds_uploaded_files_and_standard_types_only() {
        let main = "\u{feff}syntax = 'proto3';\r\nimport 'units/a.proto';\r\nimport 'google/protobuf/timestamp.proto';\r\n\
            message M { p.A a = 1; google.protobuf.Timestamp at = 2; }";
        assert_eq!(outcome(&[("m.proto", main), ("units/a.proto", "package p; message A {}")]).unwrap(), ["p.A", "M"]);
        assert!(
            outcome(&[("m.proto", main)]).unwrap_err().starts_with("m.proto:2:1: import 'units/a.proto' not found")
        );
        let local = concat!("import '", env!("CARGO_MANIFEST_DIR"), "/src/sparkplug.proto';");
        assert!(
            outcome(&[("m.proto", local)]).is_err()
                && outcome(&[("m.proto", "import 'src/sparkplug.proto';")]).is_err()
        );
    }

    #[test]
    fn an_error_has_its_line() {
        for source in
            ["message M {\n optional int32 a 1; }", "message M {\n optional Other a = 1; }", "\nedition = '2023';"]
        {
            let error = outcome(&[("m.proto", source)]).unwrap_err();
            assert!(error.starts_with("m.proto:2:"), "{error}");
        }
    }

    #[test]
    fn editions_and_imports_from_above_get_their_cause() {
        for (source, cause) in [("edition = '2023';", "editions are not"), ("import '../a.proto';", "without `..`")] {
            let error = outcome(&[("m.proto", source)]).unwrap_err();
            assert!(error.starts_with("m.proto:1:") && error.contains(cause), "{error}");
        }
    }

    #[test]
    fn long_names_and_many_public_imports_are_refused_before_the_compiler_multiplies_them() {
        for form in ["package @; message M {}", "message M { message @ {} }", "enum @ { A = 0; }", "service @ {}"] {
            let with_length = |len| outcome(&[("m.proto", &form.replace('@', &"N".repeat(len)))]);
            assert!(
                with_length(500).is_ok() && with_length(512).unwrap_err().contains("more than 512 bytes"),
                "{form}"
            );
        }
        let chain = |count: usize| {
            let imports = |own| String::from_iter((0..own).map(|earlier| format!("import public '{earlier}.proto';")));
            compile(&(0..count).map(|own| (format!("{own}.proto"), imports(own))).collect())
        };
        assert!(chain(8).is_ok() && chain(32).unwrap_err().contains("at most 32 public imports"));
    }

    #[test]
    fn deep_nesting_is_refused_before_the_compiler_recurses() {
        let head = "import 'google/protobuf/descriptor.proto'; message R { optional R r = 1; }\n\
            extend google.protobuf.FileOptions { optional R r = 5000; }\n";
        for deep in [format!("(r) = {}", "{ /* } */ r ".repeat(9_000)), format!("(r){} = {{}};", ".r".repeat(9_000))] {
            assert!(
                outcome(&[("m.proto", &format!("{head}option {deep}"))])
                    .unwrap_err()
                    .starts_with("m.proto:3: brackets")
            );
        }
        assert!(outcome(&[("m.proto", &format!("// {}\n{head}", "{.".repeat(99)))]).is_ok());
    }
}
