//! Lines and folders, files in a temporary directory, and S3 as a mock.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use super::line::ObjectLineEncoder;
use super::*;
use crate::environment::Environment;
use crate::form::Params;
use crate::sinks::mock_server::{MockServer, params, record};

fn templates(changes: Value) -> ObjectLineEncoder {
    ObjectLineEncoder::new(&params(DATA_TO_S3.fields, json!({"payload_tmpl": "${payload}"}), changes)).unwrap()
}

fn files(data_dir: &Path, changes: Value) -> Result<Arc<dyn Sink>, String> {
    let config = params(BACKEND_FILE.fields, json!({"dir": "d", "min_free_bytes": 0}), changes);
    (BACKEND_FILE.open)(&config, &Environment::new("n", data_dir))
}

fn contents(folder: &Path) -> Vec<Vec<u8>> {
    let mut all: Vec<_> = folder.read_dir().unwrap().map(|entry| fs::read(entry.unwrap().path()).unwrap()).collect();
    all.sort();
    all
}

fn s3_config(changes: Value) -> Params {
    let usual =
        json!({"bucket": "iot", "access_key_id": "id", "secret_access_key": "s3cret", "request_timeout": "60s"});
    params(BACKEND_S3.fields, usual, changes)
}

#[test]
fn a_value_stays_below_its_folder() {
    for (key, text, expected) in [
        ("in/${payload}/", "../a b", Some("in/%2E.%2Fa%20b")),
        ("${topic}", "/a//.b/", Some("a/%2Eb")),
        ("${payload}", ".unfinished", Some("%2Eunfinished")),
        ("a?/${topic}", "..", Some("a?/%2E.")),
        ("in/${topic}", "a/../..", None),
        ("${payload}", &"x".repeat(256), None),
        ("${topic}", &"x/".repeat(500), None),
    ] {
        let record = record(&templates(json!({"key": key})), text).ok();
        assert_eq!(record.as_ref().map(|it| Line::parse(&it.data).unwrap().folder), expected, "{text}");
    }
}

#[test]
fn a_record_is_one_line() {
    for (payload, expected) in [("a,b", "a,b"), ("{\r\n\"a\":1}", "{  \"a\":1}"), ("1\n2", r#""1\n2""#)] {
        let record = record(&templates(json!({})), payload).unwrap();
        assert_eq!(Line::parse(&record.data).unwrap().text, expected.as_bytes());
    }
}

#[tokio::test]
async fn a_file_replaces_only_its_own_records() {
    let data_dir = tempfile::tempdir().unwrap();
    let (sink, root) = (files(data_dir.path(), json!({})).unwrap(), data_dir.path().join("files/d"));
    assert_eq!((sink.check().await, root.exists()), (Ok(()), false));
    fs::create_dir_all(root.join(".unfinished")).unwrap();
    fs::File::create(root.join(".unfinished/crashed")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    let records = ["a", "a", "b"].map(|text| record(&templates(json!({})), text).unwrap());
    for batch in [&records[..], &records[..], &records[..1], &records[1..2]] {
        assert_eq!(sink.send(0, batch).await, vec![Outcome::Delivered; batch.len()]);
    }
    assert_eq!(contents(&root.join("1970-01-01")), ["a\n", "a\n", "a\na\nb\n"].map(str::as_bytes));
    assert!(contents(&root.join(".unfinished")).is_empty());
}

#[tokio::test]
async fn each_folder_has_its_own_outcome() {
    use Outcome::{Delivered, Rejected, Skipped};
    let data_dir = tempfile::tempdir().unwrap();
    let (sink, root) = (files(data_dir.path(), json!({})).unwrap(), data_dir.path().join("files/d"));
    fs::create_dir_all(&root).unwrap();
    fs::write(root.join("taken"), "").unwrap();
    let of =
        |text, compression| record(&templates(json!({"key": "${topic}", "compression": compression})), text).unwrap();
    let batch = [of("a", "gzip"), of("taken", "gzip"), Record::default(), of("a", "gzip"), of("a", "none")];
    assert!(matches!(sink.send(0, &batch).await[..], [Delivered, Rejected(_), Rejected(_), Delivered, Skipped]));
    let compressed = contents(&root.join("a")).concat();
    assert_eq!(std::io::read_to_string(flate2::read::GzDecoder::new(&*compressed)).unwrap(), "a\na\n");
}

#[tokio::test]
async fn files_leave_the_node_its_directories_and_its_space() {
    let data_dir = tempfile::tempdir().unwrap();
    for dir in ["", "../store", "a/../..", data_dir.path().to_str().unwrap()] {
        assert!(files(data_dir.path(), json!({"dir": dir})).is_err(), "{dir}");
    }
    let sink = files(data_dir.path(), json!({"min_free_bytes": u64::MAX})).unwrap();
    let why = sink.check().await.unwrap_err();
    assert_eq!(sink.send(0, &[record(&templates(json!({})), "a").unwrap()]).await, [Outcome::Retry(why)]);
}

#[test]
fn the_bucket_is_in_the_path_or_in_the_host() {
    let base = |changes| s3::bucket(&s3_config(changes)).map(|bucket| bucket.base_url().to_string());
    let url = "https://s3.invalid:9000";
    assert_eq!(base(json!({"url": url})).unwrap(), "https://s3.invalid:9000/iot/");
    assert_eq!(base(json!({"url": url, "url_style": "virtual_host"})).unwrap(), "https://iot.s3.invalid:9000/");
    for wrong in [
        json!({"url": "s3://iot"}),
        json!({"url": url, "bucket": "a/b"}),
        json!({"url": "http://[::1]", "url_style": "virtual_host"}),
    ] {
        assert!(base(wrong.clone()).is_err(), "{wrong}");
    }
}

#[tokio::test]
async fn the_code_of_an_answer_of_s3_decides() {
    let server = MockServer::start(200).await;
    let config = s3_config(json!({"url": format!("http://127.0.0.1:{}", server.port), "session_token": "t0ken/"}));
    let sink = (BACKEND_S3.open)(&config, &Environment::new("n", "unused".as_ref())).unwrap();
    let batch = [record(&templates(json!({"key": "day=1"})), "a").unwrap()];
    assert_eq!(sink.send(0, &batch).await, [Outcome::Delivered]);
    for part in [
        "PUT /iot/day%3D1/19700101T000000.000Z-",
        "X-Amz-Security-Token=t0ken%2F&",
        "content-md5: YLcl8QychccNl4gN/oGRsw==",
        "\r\n\r\na\n",
    ] {
        assert!(server.requests.lock()[0].contains(part), "{part}");
    }
    for (status, code, expected) in [
        (400, "KeyTooLongError", "Rejected"),
        (400, "EntityTooLarge", "BatchRejected"),
        (400, "ExpiredToken", "Retry"),
        (403, "AccessDenied", "Blocked"),
        (403, "SignatureDoesNotMatch", "Retry"),
        (301, "PermanentRedirect", "Retry"),
        (200, "InternalError", "Retry"),
    ] {
        *server.answer.lock() = (status, format!("<Error><Code>{code}</Code><Message>t0ken/</Message></Error>"));
        let outcome = format!("{:?}", sink.send(0, &batch).await[0]);
        assert!(outcome.starts_with(expected) && outcome.contains(code) && !outcome.contains("t0ken"), "{outcome}");
        assert_eq!(sink.check().await.is_ok(), code == "AccessDenied");
    }
}

#[tokio::test]
async fn a_time_out_may_be_that_of_its_object_only_if_the_bucket_answers() {
    let server = MockServer::start(200).await;
    let config = s3_config(json!({"url": format!("http://127.0.0.1:{}", server.port), "request_timeout": "2s"}));
    let sink = (BACKEND_S3.open)(&config, &Environment::new("n", "unused".as_ref())).unwrap();
    let batch = [record(&templates(json!({})), "hangs").unwrap()];
    *server.answer.lock() = (200, "<ListBucketResult/>".into());
    assert!(matches!(sink.send(0, &batch).await[..], [Outcome::Failed(_)]));
    *server.answer.lock() = (503, String::new());
    assert!(matches!(sink.send(0, &batch).await[..], [Outcome::Retry(_)]));
}

#[test]
fn a_missing_right_blocks_a_file_and_trouble_of_the_disk_repeats_it() {
    use std::io::ErrorKind::{PermissionDenied, ReadOnlyFilesystem, StorageFull};
    let class = |kind: std::io::ErrorKind| super::files::write_error_outcome(&kind.into(), Path::new("d"));
    assert!(matches!(
        [PermissionDenied, StorageFull, ReadOnlyFilesystem].map(class),
        [Outcome::Blocked(_), Outcome::Retry(_), Outcome::Retry(_)]
    ));
}
