//! Compiles `.proto` files: protox parses them, and prost-reflect resolves their names.

use std::collections::{BTreeMap, BTreeSet};

use prost_reflect::prost::Message as _;
use prost_reflect::prost_types::FileDescriptorProto;
use prost_reflect::{Cardinality, DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, Syntax};
use protox::file::{File, FileResolver, GoogleFileResolver};

use crate::messages::{Field, FieldType, Message, Messages, Shape, StandardType};
use crate::source::{NESTING_MAX, code_bytes, line_with_deep_nesting};
use crate::work::Work;

/// The limits of all files of one schema.
pub const FILES_MAX: usize = 32;
pub const SOURCE_BYTES_MAX: usize = 1 << 20;
const CODE_BYTES_MAX: usize = 256 << 10;
/// The number of the imports in a `FileDescriptorProto`.
const IMPORTS: i32 = 3;

/// An error begins with its file and line, if it has them.
pub(crate) fn compile(files: &BTreeMap<String, String>) -> Result<Messages, String> {
    let is_small = files.values().map(String::len).sum::<usize>() <= SOURCE_BYTES_MAX;
    let code_bytes = is_small.then(|| files.values().map(|source| code_bytes(source)).sum());
    let Some(code_bytes) = code_bytes.filter(|it| *it <= CODE_BYTES_MAX && (1..=FILES_MAX).contains(&files.len()))
    else {
        let (all, code) = (SOURCE_BYTES_MAX >> 20, CODE_BYTES_MAX >> 10);
        return Err(format!(
            "a schema has 1 to {FILES_MAX} .proto files, with {all} MB in all and {code} kB without comments"
        ));
    };
    for (name, source) in files {
        let is_plain =
            |part: &str| !["", ".", ".."].contains(&part) && !part.contains(|c: char| c.is_control() || c == '\\');
        if name.len() > 255 || !name.split('/').all(is_plain) {
            return Err("a file needs the name by which it is imported, such as common/units.proto".into());
        } else if let Some(line) = line_with_deep_nesting(source) {
            return Err(format!("{name}:{line}: brackets or names are nested deeper than {NESTING_MAX} levels"));
        }
    }
    let mut compiler =
        Compiler { files, work: Work::new(code_bytes), pool: DescriptorPool::new(), offers: BTreeMap::new() };
    files.keys().try_for_each(|name| compiler.add(name).map(drop))?;
    Ok(tables(&compiler.pool, files))
}

/// Stands for the compiler of protox, whose work is not linear: it searches the source for the place of each mistake and of each
/// option, and follows each path through public imports.
struct Compiler<'a> {
    files: &'a BTreeMap<String, String>,
    work: Work,
    pool: DescriptorPool,
    /// The files that an import of each file makes visible. A file has none while its own imports are added.
    offers: BTreeMap<String, BTreeSet<String>>,
}

impl Compiler<'_> {
    /// Adds a file after its imports, and returns the files that it offers. `None` if there is no such file.
    fn add(&mut self, name: &str) -> Result<Option<BTreeSet<String>>, String> {
        if let Some(known) = self.offers.get(name) {
            return Ok(Some(known.clone()));
        }
        let Some(mut file) = self.parse(name)? else { return Ok(None) };
        let places = file.source_code_info.take().unwrap_or_default().location;
        let located = |path: &[i32], why: String| match places.iter().find(|it| it.path == path).map(|it| &it.span[..])
        {
            Some([line, column, ..]) => format!("{name}:{}:{}: {why}", line + 1, column + 1),
            _ => format!("{name}: {why}"),
        };
        self.offers.insert(name.to_owned(), BTreeSet::new());
        let (mut visible, mut offered) = (BTreeSet::new(), BTreeSet::from([name.to_owned()]));
        let public = BTreeSet::from_iter(std::mem::take(&mut file.public_dependency));
        for (at, import) in (0..).zip(&file.dependency) {
            let failure = |why| located(&[IMPORTS, at], format!("import '{import:.255}' {why}"));
            let reached = self.add(import)?.ok_or_else(|| failure("not found"))?;
            if reached.is_empty() {
                return Err(failure("makes a cycle"));
            } else if file.dependency[..at as usize].contains(import) {
                return Err(failure("was listed twice"));
            } else if public.contains(&at) {
                offered.extend(reached.iter().cloned());
            }
            visible.extend(reached);
        }
        (file.dependency, file.weak_dependency) = (Vec::from_iter(visible), Vec::new());
        let added = self.pool.add_file_descriptor_proto(file);
        added.map_err(|error| located(error.path().unwrap_or_default(), error.to_string()))?;
        self.offers.insert(name.to_owned(), offered.clone());
        Ok(Some(offered))
    }

    fn parse(&mut self, name: &str) -> Result<Option<FileDescriptorProto>, String> {
        let Some(source) = self.files.get(name) else {
            return Ok(GoogleFileResolver::new().open_file(name).ok().map(Into::into));
        };
        // Only its debug form has the place.
        let file = File::from_source(name, source.trim_start_matches('\u{feff}'))
            .map_err(|it| explain(name, format!("{it:?}")))?;
        self.work.check(file.file_descriptor_proto()).map_err(|why| format!("{name}: {why}"))?;
        Ok(Some(file.into()))
    }
}

/// Replaces two messages of the compiler that mislead.
fn explain(name: &str, error: String) -> String {
    match error.split_once(": ") {
        Some((place, why)) if why.contains("found 'edition'") => {
            format!("{place}: editions are not supported; use proto2 or proto3")
        }
        Some((place, "invalid group name")) => format!("{place}: an import is a relative path without `..` or `\\`"),
        // The end of a file has no place.
        _ if !error.starts_with(name) => format!("{name}: {error}"),
        _ => error,
    }
}

fn tables(pool: &DescriptorPool, files: &BTreeMap<String, String>) -> Messages {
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
        }));
    }
    for descriptor in pool.all_enums() {
        let values = descriptor.enum_descriptor_proto().value.iter();
        let mut values = Vec::from_iter(values.map(|it| (it.number(), it.name().to_owned())));
        values.sort_by_key(|(number, _)| *number);
        tables.enums.push(values);
    }
    tables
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

fn message(descriptor: &MessageDescriptor, type_of: impl Fn(Kind) -> FieldType) -> Message {
    let own = descriptor.fields().map(|it| Field {
        name: it.name().to_owned(),
        number: it.number(),
        kind: type_of(it.kind()),
        shape: shape_of(&it),
        is_group: it.is_group(),
    });
    let extensions = descriptor.extensions().map(|it| Field {
        name: it.json_name().to_owned(),
        number: it.number(),
        kind: type_of(it.kind()),
        shape: match it.cardinality() {
            Cardinality::Repeated if it.is_packed() => Shape::Packed,
            Cardinality::Repeated => Shape::Repeated,
            _ => Shape::Optional,
        },
        is_group: it.is_group(),
    });
    let mut fields = Vec::from_iter(own.chain(extensions));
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
    Message { name, fields, numbers, defaults: defaults(descriptor), standard }
}

fn defaults(descriptor: &MessageDescriptor) -> Vec<u8> {
    let mut message = DynamicMessage::new(descriptor.clone());
    for field in descriptor.fields() {
        if field.field_descriptor_proto().default_value.is_some() && shape_of(&field) == Shape::Optional {
            message.set_field(&field, field.default_value());
        }
    }
    message.encode_to_vec()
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
    fn long_names_are_refused_only_if_the_compiler_would_multiply_them() {
        for (form, member) in [
            ("package @; *", "message M# {}"),
            ("message @ { * }", "optional int32 f# = #;"),
            ("message M { enum @ { * } }", "V# = #;"),
            ("message M {} service @ { * }", "rpc R#(M) returns (M);"),
        ] {
            let with = |name_bytes, count: usize| {
                let members = String::from_iter((1..=count).map(|at| member.replace('#', &at.to_string())));
                outcome(&[("m.proto", &form.replace('*', &members).replace('@', &"N".repeat(name_bytes)))])
            };
            assert!(with(600, 20).is_ok() && with(60, 4_000).is_ok(), "{form}");
            assert!(with(60_000, 4_000).unwrap_err().contains("too long for so many members"), "{form}");
        }
    }

    #[test]
    fn only_a_public_import_passes_its_types_on() {
        let source = |own, kind: &str| {
            let imports = String::from_iter((0..own).map(|earlier| format!("import {kind} '{earlier}.proto';")));
            (format!("{own}.proto"), format!("{imports} message M{own} {{}}"))
        };
        let user = ("user.proto".to_owned(), "import '30.proto'; message U { optional M0 m = 1; }".to_owned());
        let chain = |kind| compile(&(0..31).map(|own| source(own, kind)).chain([user.clone()]).collect());
        assert_eq!(chain("public").unwrap().names().count(), 32);
        assert!(chain("").unwrap_err().starts_with("user.proto:1:"));
        for (second, cause) in
            [("import 'a.proto';", "b.proto:1:1: import 'a.proto' makes a cycle"), ("", "listed twice")]
        {
            let error =
                outcome(&[("a.proto", "import 'b.proto'; import 'b.proto';"), ("b.proto", second)]).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }

    /// With a search for the place of each mistake, this takes minutes.
    #[test]
    fn thousands_of_mistakes_are_refused_with_the_first() {
        for (members, cause) in [
            ("int32 a=1;\n".repeat(25_000), "m.proto:3:7: "),
            (String::from_iter((0..15_000).map(|at| format!("X a{at}={};\n", 20_000 + at))), "m.proto:2:1: "),
            (String::from_iter((0..10_000).map(|at| format!("reserved 1;int32 a{at}=1;"))), "in two of its ranges"),
        ] {
            let error = outcome(&[("m.proto", &format!("syntax = 'proto3'; message M {{\n{members}}}"))]).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
        assert!(outcome(&[("m.proto", "message M { reserved 1 to 4, 5; extensions 6 to max; }")]).is_ok());
    }

    #[test]
    fn comments_do_not_count_as_code() {
        let with = |head: String| outcome(&[("m.proto", &(head + "message M {}"))]);
        assert!(with("    // A comment.\n".repeat(50_000)).is_ok());
        for head in
            [format!("/*{}*/", " ".repeat(1 << 20)), format!("option java_package = '//{}';", "a".repeat(300_000))]
        {
            assert!(with(head).unwrap_err().contains("1 MB in all and 256 kB without comments"));
        }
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
