//! Reads a `.proto` file with its imports, for an upload.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::{Component, Path};

use config::text_file::{self, Comments};
use schemas::{FILES_MAX, SOURCE_BYTES_MAX, without_comments};

/// An import is looked for in the file's directory and in those above it. The node names the line of one that is missing.
pub(super) fn read(path: &Path) -> Result<BTreeMap<String, String>, String> {
    let read = |path: &Path| read_text(path).map_err(|why| format!("{}: {why}", path.display()));
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let (mut files, mut waiting) = (BTreeMap::new(), vec![(name, read(path)?)]);
    let path = std::path::absolute(path).map_err(|error| error.to_string())?;
    while let Some((name, source)) = waiting.pop().filter(|_| files.len() <= FILES_MAX) {
        for import in imports(&code(&source)) {
            let is_known = import == name || files.contains_key(import) || waiting.iter().any(|(own, _)| own == import);
            let found = path.ancestors().skip(1).map(|directory| directory.join(import)).find(|it| it.is_file());
            if let Some(found) = found.filter(|_| !is_known) {
                waiting.push((import.to_owned(), read(&found)?));
            }
        }
        files.insert(name, source);
    }
    Ok(files)
}

fn read_text(path: &Path) -> Result<String, String> {
    // UTF-16 takes twice the bytes.
    let (mut bytes, limit) = (Vec::new(), 2 * SOURCE_BYTES_MAX + 2);
    let read = File::open(path).and_then(|file| file.take(limit as u64 + 1).read_to_end(&mut bytes));
    if read.map_err(|error| format!("it cannot be read: {error}"))? > limit {
        return Err(format!("the files of a schema may have {} MB", SOURCE_BYTES_MAX >> 20));
    }
    text_file::decode(&bytes, Comments::Protobuf)
}

fn code(source: &str) -> String {
    String::from_utf8_lossy(&without_comments(source.as_bytes())).into()
}

/// The imported names that are relative paths of `.proto` files, apart from the standard types.
fn imports(source: &str) -> impl Iterator<Item = &str> {
    let names =
        source.split([';', '}']).filter_map(|it| it.trim_start().strip_prefix("import")?.split(['"', '\'']).nth(1));
    let is_relative = |name: &str| Path::new(name).components().all(|part| matches!(part, Component::Normal(_)));
    names.filter(move |name| name.ends_with(".proto") && !name.starts_with("google/protobuf/") && is_relative(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn imports_are_found_across_lines_and_not_in_comments() {
        let source = "/* see https://example.com\n import 'no.proto'; */\nimport\n 'a.proto'; // import 'no.proto';\nmessage M {}\nimport public \"b/c.proto\";";
        assert_eq!(Vec::from_iter(imports(&code(source))), ["a.proto", "b/c.proto"]);
        let source = "/* https://example.com */\nimport 'a.proto'; // dev/*\nimport 'b.proto';";
        assert_eq!(Vec::from_iter(imports(&code(source))), ["a.proto", "b.proto"]);
        let source = "option go_package = \"https://example.com/*\"; import 'a.proto';";
        assert_eq!(Vec::from_iter(imports(&code(source))), ["a.proto"]);
    }

    #[test]
    fn only_comments_may_be_in_a_code_page() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let outcome = |bytes: &[u8]| std::fs::write(&file, bytes).map(|()| read_text(file.path())).unwrap();
        let text = outcome(b"/*\n \xB0C */ message M { optional int32 a = 1; // \xB0C\n}").unwrap();
        assert_eq!(text, "/*\n \u{fffd}C */ message M { optional int32 a = 1; // \u{fffd}C\n}");
        assert!(outcome(b"// \xB0C\noption a = '\xB0C';").unwrap_err().starts_with("line 2 is not UTF-8"));
    }
}
