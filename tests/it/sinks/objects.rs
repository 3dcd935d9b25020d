//! Files, and S3 with SeaweedFS and MinIO.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use super::story::Reading;
use super::{AWKWARD, Example, Story, resource_error, started};
use crate::process::{Process, certificates, conda, free_port, wait_for};

/// Returns the lines of all files below a path, in the order of their names.
fn lines_below(path: &Path) -> String {
    let Ok(entries) = path.read_dir() else { return fs::read_to_string(path).unwrap_or_default() };
    let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths.iter().map(|path| lines_below(path)).collect()
}

fn readings(lines: &str) -> Vec<Reading> {
    let reading =
        |line: Value| (line["clientid"].as_str().unwrap().to_owned(), line["celsius"].as_u64().unwrap() as u32);
    lines.lines().map(|line| reading(line.parse().unwrap())).collect()
}

fn notes(lines: &str) -> Vec<String> {
    lines.lines().map(|line| line.parse::<Value>().unwrap()["note"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn the_example_for_files_stores_each_reading() {
    let node = started();
    let mut dir = node.root.join("data/files/archive");
    Example::of("files").with("5000", "20").with("1GB", "1MB").run(&node);
    let mut story = Story::new(&node, |dir: &PathBuf| readings(&lines_below(&dir.join("readings"))));
    // A link to a disk that is not mounted yet.
    let disk = node.root.join("disk");
    fs::create_dir(node.root.join("data/files")).unwrap();
    story.outage(&mut dir, |dir| std::os::unix::fs::symlink(&disk, dir).unwrap(), |_| fs::create_dir(&disk).unwrap());
    fs::write(dir.join("readings/faulty"), "").unwrap();
    story.refusal(&dir, r#"{"celsius": 1, "note": ""}"#, "cannot be a folder");
    fs::remove_file(dir.join("readings/faulty")).unwrap();
    story.resend(&dir);
    story.texts_stay_texts(AWKWARD, || notes(&lines_below(&dir.join("readings"))));
}

struct Seaweed {
    process: Process,
    /// S3 with TLS.
    port: u16,
    /// The same objects, without a signature.
    filer_port: u16,
}

impl Seaweed {
    fn start(program: &str, dir: &Path) -> Seaweed {
        certificates(dir);
        fs::create_dir(dir.join("weed")).unwrap();
        let (mut command, port, filer_port) = (Command::new(program), free_port(), free_port());
        let arguments = format!(
            "-logtostderr server -dir=weed -ip=127.0.0.1 -ip.bind=127.0.0.1 -master.telemetry=false -master.volumeSizeLimitMB=8 \
             -volume.max=30 -volume.minFreeSpace=1MiB -filer.port={filer_port} -filer.localSocket=filer.sock -s3 -s3.port={port} \
             -s3.port.iceberg=0 -s3.localSocket=s3.sock -s3.cert.file=server.pem -s3.key.file=key.pem"
        );
        command.args(arguments.split(' ')).envs([("AWS_ACCESS_KEY_ID", "KEY_ID"), ("AWS_SECRET_ACCESS_KEY", "SECRET")]);
        for name in
            ["master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port.grpc", "s3.port.grpc"]
        {
            command.arg(format!("-{name}={}", free_port()));
        }
        let server = Seaweed {
            process: Process::spawn(command, dir, "weed").listening(filer_port).listening(port),
            port,
            filer_port,
        };
        server.filer("POST", "/buckets/iot/");
        server
    }

    fn filer(&self, method: &str, path: &str) -> Vec<u8> {
        let url = format!("http://127.0.0.1:{}{}", self.filer_port, path.replace('%', "%25"));
        let arguments = ["-sSf", "--noproxy", "*", "-X", method, "-H", "Accept: application/json", &url];
        let output = Command::new("curl").args(arguments).output().unwrap();
        assert!(output.status.success(), "{url}: {output:?}");
        output.stdout
    }

    fn lines_below(&self, path: &str) -> String {
        let content = self.filer("GET", path);
        if path.ends_with(".jsonl.gz") {
            return std::io::read_to_string(flate2::read::GzDecoder::new(&*content)).unwrap();
        }
        let folder: Value = serde_json::from_slice(&content).unwrap();
        let entries = folder["Entries"].as_array().into_iter().flatten();
        entries.map(|entry| self.lines_below(entry["FullPath"].as_str().unwrap())).collect()
    }
}

#[test]
#[ignore = "make test-all ONLY=sinks"]
fn the_example_for_s3_stores_each_reading() {
    let Some(program) = conda::program_in("s3", "weed") else { return };
    let node = started();
    let mut s3 = Seaweed::start(&program, &node.root);
    let (url, authority) = (format!("https://localhost:{}", s3.port), node.root.join("ca.pem"));
    let config = json!({"url": url, "cacertfile": authority, "bucket": "iot", "access_key_id": "KEY_ID", "secret_access_key": "SECRET"});
    wait_for("the health check", || resource_error(&node, "backend_s3", &config).is_none());
    let mut refused = config.clone();
    refused["secret_access_key"] = "wrong".into();
    super::refuses_login(&node, "backend_s3", &refused);
    for (name, value, error) in [
        ("secret_access_key", "wrong", "SignatureDoesNotMatch"),
        ("bucket", "other", "NoSuchBucket"),
        ("cacertfile", "", "TLS failed"),
    ] {
        let mut config = config.clone();
        config[name] = json!(value);
        wait_for(error, || resource_error(&node, "backend_s3", &config).expect(error).contains(error));
    }

    // With the notes in the keys, the signature has to cover all kinds of characters.
    Example::of("s3")
        .with("5000", "20")
        .with(r#""key": "readings""#, r#""key": "readings/${clientid}/note=${note}""#)
        .with("https://s3.eu-west-1.amazonaws.com", &format!(r#"{url}", "cacertfile": "{}"#, authority.display()))
        .run(&node);
    let mut story = Story::new(&node, |s3: &Seaweed| readings(&s3.lines_below("/buckets/iot/readings")));
    story.in_order(&s3);
    story.outage(&mut s3, |s3| s3.process.freeze(), |s3| s3.process.thaw());
    story.texts_stay_texts(AWKWARD, || notes(&s3.lines_below("/buckets/iot/readings")));
}

struct Minio {
    process: Process,
    port: u16,
}

impl Minio {
    const SECRET: &str = "SECRET-OF-MINIO";

    /// Everybody may read the bucket `iot`, and only the keys may write to it.
    fn start(program: &str, dir: &Path) -> Minio {
        let (mut command, port) = (Command::new(program), free_port());
        command.args(["server", "--address", &format!("127.0.0.1:{port}"), "objects"]).env("HOME", dir);
        command.envs([("MINIO_ROOT_USER", "KEY_ID"), ("MINIO_ROOT_PASSWORD", Minio::SECRET)]);
        command.envs([("MINIO_BROWSER", "off"), ("MINIO_UPDATE", "off")]);
        let server = Minio { process: Process::spawn(command, dir, "minio").listening(port), port };
        let statement = json!({
            "Effect": "Allow", "Principal": "*", "Action": ["s3:ListBucket", "s3:GetObject"], "Resource": ["arn:aws:s3:::iot", "arn:aws:s3:::iot/*"],
        });
        let policy = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
        let keys = format!("KEY_ID:{}", Minio::SECRET);
        let signed = [
            "-X",
            "PUT",
            "--aws-sigv4",
            "aws:amz:us-east-1:s3",
            "-u",
            &keys,
            "-H",
            "x-amz-content-sha256: UNSIGNED-PAYLOAD",
        ];
        wait_for("the bucket", || server.request("", &signed).is_some());
        server.request("?policy=", &[&signed[..], &["-d", &policy]].concat()).unwrap();
        server
    }

    fn request(&self, target: &str, options: &[&str]) -> Option<Vec<u8>> {
        let url = format!("http://127.0.0.1:{}/iot{target}", self.port);
        let output = Command::new("curl").args(["-sf", "--noproxy", "*", &url]).args(options).output().unwrap();
        output.status.success().then_some(output.stdout)
    }

    fn lines(&self) -> String {
        let list = String::from_utf8(self.request("?encoding-type=url", &[]).unwrap_or_default()).unwrap();
        let keys = list.split("<Key>").skip(1).map(|rest| rest.split_once('<').unwrap().0);
        let objects = keys.map(|key| self.request(&format!("/{key}"), &[]).expect(key));
        objects.map(|object| std::io::read_to_string(flate2::read::GzDecoder::new(&*object)).unwrap()).collect()
    }
}

#[test]
#[ignore = "make test-all ONLY=sinks"]
fn minio_takes_the_example_for_s3() {
    let Some(program) = conda::program_in("minio", "minio") else { return };
    let node = started();
    let mut s3 = Minio::start(&program, &node.root);
    let url = format!("http://127.0.0.1:{}", s3.port);
    for (bucket, secret, error) in [("iot", "wrong", "SignatureDoesNotMatch"), ("other", Minio::SECRET, "NoSuchBucket")]
    {
        let config = json!({"url": url, "bucket": bucket, "access_key_id": "KEY_ID", "secret_access_key": secret});
        wait_for(error, || resource_error(&node, "backend_s3", &config).expect(error).contains(error));
    }
    Example::of("s3")
        .with("5000", "20")
        .with(r#""key": "readings""#, r#""key": "readings/${clientid}/note=${note}""#)
        .with("https://s3.eu-west-1.amazonaws.com", &url)
        .with("SECRET", Minio::SECRET)
        .run(&node);
    let mut story = Story::new(&node, |s3: &Minio| readings(&s3.lines()));
    story.in_order(&s3);
    story.outage(&mut s3, |s3| s3.process.kill(), |s3| s3.process.start_again(s3.port));
    story.texts_stay_texts(AWKWARD, || notes(&s3.lines()));
}
