//! Web services and tokens as back ends, opened from settings as a node does it.

mod http;
mod jwt;
mod service;

use std::path::Path;
use std::sync::Arc;

use auth::{BackEnd, ClientProfile};
use config::Environment;

/// Opens the back end of a plugin with these lines in its file. `dir` is the directory of the installation.
fn open(dir: &Path, plugin: &str, lines: &str) -> Result<Arc<dyn BackEnd>, String> {
    let write = |path: &str, text: &str| {
        let path = dir.join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, text).unwrap();
    };
    write("etc/emqx.conf", "node.name = emqx@127.0.0.1\n");
    write("data/loaded_plugins", &format!("{{{plugin}, true}}.\n"));
    write(&format!("etc/plugins/{plugin}.conf"), lines);
    let settings = config::load(dir, &Environment::default()).map_err(|problems| problems.to_string())?;
    Ok(auth::open_back_ends(&settings)?.remove(0))
}

/// Returns the first code block of a language behind a heading of docs/guide/back-ends.md.
fn example(heading: &str, language: &str) -> String {
    let page = std::fs::read_to_string("../../docs/guide/back-ends.md").unwrap();
    let section = page.split_once(&format!("\n## {heading}\n")).unwrap().1;
    let block = section.split_once(&format!("\n```{language}\n")).unwrap().1;
    block.split_once("```").unwrap().0.to_owned()
}

fn client(username: Option<&str>) -> ClientProfile {
    let names = ClientProfile::new("pump 7".into(), username.map(str::to_owned), "192.0.2.7:50000".parse().unwrap());
    ClientProfile { listener_port: 1883, ..names }
}
