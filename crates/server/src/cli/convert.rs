//! `emqx convert`: prints the configuration of an installation of EMQX 5 in our own form.

use super::{Installation, Outcome, succeed, texts, warn};

const HEAD: &str = "\
## Converted from a configuration of EMQX 5. This file has its secrets in clear text, and names the same files as before.
## To use it: stop the node, make this file etc/emqx.conf, and move etc/base.hocon and data/configs away.
## Then start without EMQX_COMPAT and without the variables of EMQX 5.
";

pub(super) fn convert(install: &Installation) -> Outcome {
    let mut environment = install.environment.clone();
    environment.set("EMQX_COMPAT", "5");
    let settings = Installation { environment: emqx5::select_mode(environment)?, ..install.clone() }.load_settings()?;
    settings.warnings.iter().for_each(|line| warn(&format!("WARNING: {line}")));
    texts::settings_without_effect(&settings, |_| true).iter().for_each(|line| warn(line));
    match settings.as_single_file() {
        Ok(lines) => succeed(&format!("{HEAD}\n{}", lines.trim_end())),
        Err(keys) => Err(format!(
            "A line of etc/emqx.conf cannot hold a line end, $(…), or blanks around its value: {}. Change these values, or move a \
             secret into a file and write file://PATH",
            keys.join(", ")
        )),
    }
}
