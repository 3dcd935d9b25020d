//! Converts installations that tests give as text.

use std::fs;

use mqtt::Epoch;
use tempfile::TempDir;

use crate::{Conversion, Finding, Version};

pub(crate) const NOW: Epoch = Epoch(1_800_000_000_000);
/// Text in the form of a certificate. The conversion does not decode certificates.
pub(crate) const CERTIFICATE: &str = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";

/// Writes files, given by their relative paths, into a new directory.
pub(crate) fn install(files: &[(&str, &str)]) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    for (path, text) in files {
        let path = dir.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    dir
}

/// Converts an installation. Its main file is the one named `mosquitto.conf`.
pub(crate) fn convert(files: &[(&str, &str)]) -> Conversion {
    convert_from(Version::Unknown, files)
}

pub(crate) fn convert_from(version: Version, files: &[(&str, &str)]) -> Conversion {
    let (main, _) = files.iter().find(|(path, _)| path.ends_with("mosquitto.conf")).unwrap();
    let dir = install(files);
    crate::convert(&dir.path().join(main), version, NOW)
}

pub(crate) fn convert_conf(text: &str) -> Conversion {
    convert(&[("mosquitto.conf", text)])
}

pub(crate) fn setting<'a>(out: &'a Conversion, key: &str) -> Option<&'a str> {
    out.settings.get(key).map(|setting| setting.value.as_str())
}

/// Returns a line `FILENAME:LINE: text` for each finding.
pub(crate) fn texts(findings: &[Finding]) -> String {
    let describe = |finding: &Finding| {
        let mut short = finding.clone();
        short.place.file = finding.place.file.file_name().unwrap_or_default().into();
        short.to_string()
    };
    findings.iter().map(describe).collect::<Vec<_>>().join("\n")
}

/// Asserts that the import goes on, and that it has the settings of `expected`, one `KEY = VALUE` in a line. `-` is no value.
#[track_caller]
pub(crate) fn assert_settings(out: &Conversion, expected: &str) {
    assert_eq!(texts(&out.faults), "");
    for (key, value) in expected.lines().map(|line| line.trim().split_once(" = ").unwrap()) {
        assert_eq!(setting(out, key).unwrap_or("-"), value, "{key}");
    }
}

#[track_caller]
pub(crate) fn assert_finding(findings: &[Finding], expected: &str) {
    assert!(texts(findings).contains(expected), "\"{expected}\" is not in:\n{}", texts(findings));
}
