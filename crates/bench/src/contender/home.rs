//! The temporary directory of a broker, with the files that all brokers need.

use std::fs::{self, DirBuilder};
use std::io::{self, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::Fallible;
use crate::fleet::LOGIN;
use crate::ports::Ports;

/// The password of [`LOGIN`] as Mosquitto and FlashMQ store it: one round of SHA-512 with a salt.
const PASSWORD_HASH: &str =
    "$6$ZmxvY2ttcWJlbmNo$oS4XtPNEMWV9qXi+X9sMlB9lIeOkjXCtdTvZ8DK6foiWkPZvZJF8i64I6X+6ucq4hI/SquyqSUffROXoQy1qWQ==";

/// The directory, ports and cores of one broker. The directory is removed when this value is dropped.
pub(super) struct Home {
    pub path: PathBuf,
    pub ports: Ports,
    /// A list for `taskset -c`.
    pub cores: String,
}

impl Home {
    pub fn create(dir: &Path, cores: &str) -> Fallible<Home> {
        let ports = Ports::free()?;
        let path = dir.join(format!("emqx_bench-{}-{}", std::process::id(), ports.plain));
        DirBuilder::new().mode(0o700).create(&path).map_err(|e| format!("{}: {e}", path.display()))?;
        let home = Home { path, ports, cores: cores.to_owned() };
        for part in ["bin", "etc/plugins", "data", "log"] {
            fs::create_dir_all(home.path.join(part))?;
        }
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        home.write("cert.pem", &rcgen::CertificateParams::new(["localhost".to_owned()])?.self_signed(&key)?.pem())?;
        home.write("key.pem", &key.serialize_pem())?;
        home.write("passwords", &format!("{}:{PASSWORD_HASH}\n", LOGIN.0))?;
        Ok(home)
    }

    pub fn write(&self, file: &str, text: &str) -> io::Result<()> {
        fs::write(self.path.join(file), text)
    }

    /// Returns a command that runs on the cores of the broker.
    pub fn command(&self, program: impl AsRef<Path>) -> Command {
        let mut command = Command::new("taskset");
        command.args(["-c", &self.cores]).arg(program.as_ref());
        command
    }
}

impl Drop for Home {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.path);
    }
}

/// Returns a random cookie. A known one would let other users of the host run code in an Erlang node.
pub(super) fn new_cookie() -> io::Result<String> {
    let mut bytes = [0; 16];
    fs::File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(format!("c{:x}", u128::from_le_bytes(bytes)))
}
