//! OpenLDAP's `slapd`.

use std::path::Path;
use std::process::Command;

use super::Process;

/// The schema of EMQ X 4.4 with the rules of EMQX 5, and a database with a tree of clients. Only `cn=root` may read passwords.
const CONFIGURATION: &str = r#"
include /etc/ldap/schema/core.schema
attributetype ( 1.3.6.1.4.1.11.2.53.2.2.3.1.2.3.1.3 NAME 'isEnabled' EQUALITY booleanMatch SYNTAX 1.3.6.1.4.1.1466.115.121.1.7 SINGLE-VALUE )
attributetype ( 1.3.6.1.4.1.11.2.53.2.2.3.1.2.3.4.1 NAME ( 'mqttPublishTopic' 'mpt' ) EQUALITY caseIgnoreMatch SYNTAX 1.3.6.1.4.1.1466.115.121.1.15 )
attributetype ( 1.3.6.1.4.1.11.2.53.2.2.3.1.2.3.4.2 NAME ( 'mqttSubscriptionTopic' 'mst' ) EQUALITY caseIgnoreMatch SYNTAX 1.3.6.1.4.1.1466.115.121.1.15 )
attributetype ( 1.3.6.1.4.1.11.2.53.2.2.3.1.2.3.4.3 NAME ( 'mqttPubSubTopic' 'mpst' ) EQUALITY caseIgnoreMatch SYNTAX 1.3.6.1.4.1.1466.115.121.1.15 )
attributetype ( 1.3.6.1.4.1.11.2.53.2.2.3.1.2.3.4.4 NAME 'mqttAclRule' EQUALITY caseExactMatch SYNTAX 1.3.6.1.4.1.1466.115.121.1.15 )
objectclass ( 1.3.6.1.4.1.11.2.53.2.2.3.1.2.3.4 NAME 'mqttUser' AUXILIARY MAY ( mqttPublishTopic $ mqttSubscriptionTopic $ mqttPubSubTopic $ mqttAclRule ) )
objectclass ( 1.3.6.1.4.1.11.2.53.2.2.3.1.2.3.2 NAME 'mqttDevice' SUP top STRUCTURAL MUST uid MAY isEnabled )
objectclass ( 1.3.6.1.4.1.11.2.53.2.2.3.1.2.3.3 NAME 'mqttSecurity' SUP top AUXILIARY MAY userPassword )
modulepath /usr/lib/ldap
moduleload back_mdb
database mdb
suffix "dc=emqx,dc=io"
rootdn "cn=root,dc=emqx,dc=io"
rootpw public
directory data
access to attrs=userPassword by anonymous auth by * none
access to * by * read
"#;

/// Fills the directory with entries for clients, which belong below `ou=device,dc=emqx,dc=io`.
pub fn fill(dir: &Path, more_configuration: &str, clients: &str) {
    std::fs::create_dir(dir.join("data")).expect("creates a directory");
    std::fs::write(dir.join("slapd.conf"), format!("{more_configuration}{CONFIGURATION}")).expect("writes a file");
    let tree = "dn: dc=emqx,dc=io\nobjectClass: organization\nobjectClass: dcObject\no: emqx\ndc: emqx\n\n\
                dn: ou=device,dc=emqx,dc=io\nobjectClass: organizationalUnit\nou: device\n\n";
    std::fs::write(dir.join("clients.ldif"), format!("{tree}{clients}")).expect("writes a file");
    let mut slapadd = Command::new("/usr/sbin/slapadd");
    slapadd.args(["-f", "slapd.conf", "-l", "clients.ldif"]).current_dir(dir);
    let output = slapadd.output().expect("slapadd runs; `make test-all` installs it");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

pub fn server(dir: &Path, scheme: &str, port: u16) -> Process {
    let address = format!("{scheme}://127.0.0.1:{port}/");
    Process::start("/usr/sbin/slapd", &["-d", "0", "-f", "slapd.conf", "-h", &address], dir, "slapd").listening(port)
}
