//! The example of a page in `docs/guide/sinks/`.
//!
//! It stands before the first `##` heading. Its `sh` blocks are commands that an operator pastes into a shell. A block in another
//! language, such as `sql`, prepares the server, and the test passes it to the server's client.

use std::process::{Command, Stdio};

use crate::node::Node;

pub struct Example(String);

impl Example {
    /// Reads the example at the top of `docs/guide/sinks/PAGE.md`.
    pub fn of(page: &str) -> Example {
        Example::below(page, "")
    }

    /// Reads a further example, from the section with this `##` heading.
    pub fn below(page: &str, heading: &str) -> Example {
        let path = format!("{}/docs/guide/sinks/{page}.md", env!("CARGO_MANIFEST_DIR"));
        let text = std::fs::read_to_string(&path).unwrap();
        let section = text.split("\n## ").find(|section| section.starts_with(heading));
        Example(section.unwrap_or_else(|| panic!("{path} lacks the heading {heading}")).to_owned())
    }

    /// Replaces a text that the example must have, such as the address of the server.
    #[track_caller]
    pub fn with(self, documented: &str, actual: &str) -> Example {
        assert!(self.0.contains(documented), "the example lacks {documented}");
        Example(self.0.replace(documented, actual))
    }

    /// Returns the code of all blocks in a language.
    #[track_caller]
    pub fn code(&self, language: &str) -> String {
        let blocks = self.0.split("```").skip(1).step_by(2);
        let code: String = blocks.filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n')).collect();
        assert!(!code.is_empty(), "the example has no block of {language}");
        code
    }

    /// Runs the `sh` blocks with the node's `flockmq`, and returns their output. Each command must succeed.
    #[track_caller]
    pub fn run(&self, node: &Node) -> String {
        let (script, mut shell) = (self.code("sh"), Command::new("bash"));
        for (key, value) in node.command("emqx_ctl").get_envs() {
            match value {
                Some(value) => shell.env(key, value),
                None => shell.env_remove(key),
            };
        }
        shell.env("PATH", format!("{}/bin:{}", node.root.display(), std::env::var("PATH").unwrap()));
        shell.args(["-euo", "pipefail", "-c", &script]).current_dir(&node.root).stdin(Stdio::null());
        let output = shell.output().unwrap();
        let [out, err] = [&output.stdout, &output.stderr].map(|bytes| String::from_utf8_lossy(bytes));
        assert!(output.status.success(), "{script}\n{out}{err}");
        out.into_owned()
    }
}
