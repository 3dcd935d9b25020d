//! The record data of the S3 and file sinks. Its parts are the record id, the compression flag, the folder and the line.

use rules::{Escape, Template, Value};
use serde::de::IgnoredAny;

use crate::component::{Encoder, ResultOrigin};
use crate::form::Params;
use crate::record_id::RecordId;
use crate::sinks::data::{Format, PartReader, PartWriter};

/// Maximum length of a folder path. An S3 key has up to 1,024 bytes, and must also hold the object name.
const FOLDER_BYTES_MAX: usize = 900;
/// Maximum length of one path segment, which is the usual limit of file systems.
const SEGMENT_BYTES_MAX: usize = 255;

#[derive(Clone, Copy)]
pub(super) struct Line<'a> {
    pub id: RecordId,
    pub is_compressed: bool,
    /// The folder of the object. If it is empty, the date is used.
    pub folder: &'a str,
    pub text: &'a [u8],
}

impl<'a> Line<'a> {
    pub fn parse(data: &'a [u8]) -> Option<Line<'a>> {
        let mut parts = PartReader::new(Format::Object, data)?;
        Some(Line {
            id: RecordId(parts.next()?.try_into().ok()?),
            is_compressed: parts.next()? == [1],
            folder: parts.next_text().filter(|folder| folder.is_empty() || is_valid_folder(folder.as_bytes()))?,
            text: parts.next()?,
        })
    }
}

/// True for a relative path without control characters, in which no segment is empty, too long or starts with a dot.
pub(super) fn is_valid_folder(path: &[u8]) -> bool {
    let is_name = |name: &[u8]| (1..=SEGMENT_BYTES_MAX).contains(&name.len()) && name[0] != b'.';
    path.len() <= FOLDER_BYTES_MAX && !path.iter().any(u8::is_ascii_control) && segments(path).all(is_name)
}

fn segments(path: &[u8]) -> impl Iterator<Item = &[u8]> {
    path.split(|byte| *byte == b'/')
}

pub(super) struct ObjectLineEncoder {
    folder: Template,
    line: Template,
    is_compressed: bool,
}

impl ObjectLineEncoder {
    pub fn new(params: &Params) -> Result<ObjectLineEncoder, String> {
        let template =
            |name, escape| params.template(params.text(name).trim(), escape).map_err(|why| format!("{name}: {why}"));
        let templates = ObjectLineEncoder {
            folder: template("key", Escape::UrlPath)?,
            line: template("payload_tmpl", Escape::Body)?,
            is_compressed: params.text("compression") == "gzip",
        };
        templates.write_folder(&Value::Missing, &mut Vec::new())?;
        Ok(templates)
    }

    fn write_folder(&self, result: &Value<'_>, out: &mut Vec<u8>) -> Result<(), String> {
        let start = out.len();
        self.folder.render(result, out).map_err(|why| format!("key: {why}"))?;
        let is_valid = |out: &[u8]| out.len() == start || is_valid_folder(&out[start..]);
        if is_valid(out) {
            return Ok(());
        }
        // Topics such as `/a//.b` are valid in MQTT, so the path is repaired: empty segments are dropped, leading dots
        // encoded.
        for segment in segments(&out.split_off(start)).filter(|segment| !segment.is_empty()) {
            out.extend((out.len() > start).then_some(b'/'));
            match segment {
                [b'.', rest @ ..] => out.extend(b"%2E".iter().chain(rest)),
                _ => out.extend_from_slice(segment),
            }
        }
        if is_valid(out) {
            return Ok(());
        }
        Err(format!("key: it has more than {FOLDER_BYTES_MAX} bytes, or {SEGMENT_BYTES_MAX} between two slashes"))
    }

    /// Renders one line. Line breaks are replaced or escaped, because a device could use them to forge a record.
    fn write_line(&self, result: &Value<'_>, out: &mut Vec<u8>) -> Result<(), String> {
        let start = out.len();
        self.line.render(result, out)?;
        let line = &mut out[start..];
        if !line.contains(&b'\n') && !line.contains(&b'\r') {
            return Ok(());
        }
        if serde_json::from_slice::<IgnoredAny>(line).is_ok() {
            line.iter_mut().filter(|byte| matches!(byte, b'\n' | b'\r')).for_each(|byte| *byte = b' ');
        } else {
            let text = String::from_utf8(out.split_off(start));
            Value::from(text.map_err(|_| "payload_tmpl: binary data has a line end; select it with base64_encode")?)
                .write_json(out);
        }
        Ok(())
    }
}

impl Encoder for ObjectLineEncoder {
    fn encode(&self, result: &Value<'_>, origin: &ResultOrigin<'_>, out: &mut Vec<u8>) -> Result<(), String> {
        let mut data = PartWriter::new(Format::Object, out);
        data.write_part(&origin.record_id.0);
        data.write_part(&[u8::from(self.is_compressed)]);
        data.write_part_with(|out| self.write_folder(result, out))?;
        data.write_part_with(|out| self.write_line(result, out))
    }
}
