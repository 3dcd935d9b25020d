//! The pages of the dashboard, as part of the program. They are in `pages/`, and browsers run them as they are written.
//!
//! A debug build reads the files from `pages/` for each request, so that a change shows after a reload.

#![forbid(unsafe_code)]

use std::borrow::Cow;

use rust_embed::RustEmbed;

#[derive(RustEmbed)]
#[folder = "pages/"]
struct Pages;

/// A static file of the dashboard, ready to be sent to a browser.
pub struct File {
    pub bytes: Cow<'static, [u8]>,
    pub content_type: &'static str,
    /// A digest of the content, for HTTP caching.
    pub tag: String,
}

/// Returns the file with this path, such as `parts/table.js`. The empty path is the start page.
pub fn file(path: &str) -> Option<File> {
    let path = if path.is_empty() { "index.html" } else { path };
    let content_type = match path.rsplit_once('.')?.1 {
        "html" => "text/html; charset=utf-8",
        "js" => "text/javascript; charset=utf-8",
        "css" => "text/css; charset=utf-8",
        "svg" => "image/svg+xml",
        "txt" => "text/plain; charset=utf-8",
        _ => return None,
    };
    let file = Pages::get(path)?;
    let tag = file.metadata.sha256_hash().iter().take(16).map(|byte| format!("{byte:02x}")).collect();
    Some(File { bytes: file.data, content_type, tag })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_file_that_a_page_names_exists() {
        let mut named = 0;
        for path in Pages::iter().filter(|path| !path.starts_with("vendor/")) {
            let text = String::from_utf8(file(&path).expect("a known type").bytes.into_owned()).expect("text");
            let folder = path.rsplit_once('/').map_or("", |(folder, _)| folder);
            for part in text.split(['"', '\'']).filter(|part| part.starts_with("./") || part.starts_with("../")) {
                let mut target: Vec<&str> = folder.split('/').filter(|step| !step.is_empty()).collect();
                // The page is at `/`, and all other files are below `/static/`.
                for step in part.trim_start_matches("./static/").split('/') {
                    match step {
                        "." => {}
                        ".." => drop(target.pop()),
                        step => target.push(step),
                    }
                }
                assert!(file(&target.join("/")).is_some(), "{path} names {part}");
                named += 1;
            }
        }
        assert!(named > 3, "the pages name no files");
    }

    #[test]
    fn only_files_of_the_dashboard_are_served() {
        assert!(file("").is_some_and(|page| page.content_type.starts_with("text/html")));
        for path in ["../Cargo.toml", "/etc/passwd", "none.js", "vendor", "pages/../../src/lib.rs"] {
            assert!(file(path).is_none(), "{path}");
        }
    }
}
