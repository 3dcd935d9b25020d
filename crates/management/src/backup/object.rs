//! Format 1 of a backup. An *object* is a tar file without its end, compressed by Zstandard. So objects in a row are such a file too.
//!
//! | member, below the number of the object | contents |
//! |---|---|
//! | `maps` | a page of `maps.rs` |
//! | `journals/GROUP/NAME/OFFSET` | a part of a file of a journal |
//! | `records/GROUP` | further bytes of the later records of that journal |
//! | `manifest.json` | the [`Manifest`]. It is the last member |

use std::io::{self, Read, Write};

use serde::{Deserialize, Serialize};

const FORMAT: u32 = 1;
/// No member of ours is larger: a page ends after its first large record.
const MEMBER_BYTES_MAX: u64 = 512 << 20;

/// Times are in milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The time at which the run began, and the number of the object in it, from 1.
    pub run: u64,
    pub number: u32,
    /// The earliest time that the run can restore; 0 while the maps are read for the first time.
    pub from: u64,
    /// The latest time that the objects so far can restore; 0 while they are not whole.
    pub until: u64,
    /// The number of session groups.
    pub groups: u64,
    /// See [`cluster::ClusterId::lineage`].
    pub lineage: u64,
}

#[derive(Serialize, Deserialize)]
struct Versioned<T> {
    format: u32,
    release: String,
    #[serde(flatten)]
    manifest: T,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Member {
    Maps(Vec<u8>),
    File { group: u8, name: String, offset: u64, bytes: Vec<u8> },
    Records { group: u8, bytes: Vec<u8> },
    Manifest(Manifest),
}

pub struct Object {
    pub members: Vec<Member>,
    pub manifest: Manifest,
}

impl Member {
    pub fn bytes(&self) -> &[u8] {
        match self {
            Member::Maps(bytes) | Member::File { bytes, .. } | Member::Records { bytes, .. } => bytes,
            Member::Manifest(_) => &[],
        }
    }
}

impl Object {
    /// This blocks. It calls `pause` between its steps.
    pub fn encode(self, pause: fn()) -> io::Result<Vec<u8>> {
        let Object { members, manifest } = self;
        let versioned = Versioned { format: FORMAT, release: platform::product::VERSION.into(), manifest };
        let (mut tar, json) = (tar::Builder::new(Vec::new()), serde_json::to_vec(&versioned)?);
        let mut packed = zstd::Encoder::new(Vec::new(), 1)?;
        packed.include_checksum(true)?;
        for member in members.iter().chain([&Member::Manifest(manifest)]) {
            let (name, bytes) = match member {
                Member::Maps(bytes) => ("maps".to_owned(), bytes),
                Member::File { group, name, offset, bytes } => (format!("journals/{group}/{name}/{offset}"), bytes),
                Member::Records { group, bytes } => (format!("records/{group}"), bytes),
                Member::Manifest(_) => ("manifest.json".to_owned(), &json),
            };
            let mut header = tar::Header::new_gnu();
            header.set_size(bytes.len() as u64);
            header.set_mode(0o600);
            header.set_mtime(manifest.run / 1_000);
            tar.append_data(&mut header, format!("{:08}/{name}", manifest.number), &bytes[..])?;
            for part in std::mem::take(tar.get_mut()).chunks(128 << 10) {
                pause();
                packed.write_all(part)?;
            }
        }
        packed.finish()
    }
}

/// Passes on the members of one or more objects. A member may come before its damage shows.
pub fn read(objects: impl Read, mut take: impl FnMut(Member) -> io::Result<()>) -> io::Result<()> {
    let foreign = || io::Error::other("it has a member that belongs to no backup");
    for entry in tar::Archive::new(zstd::Decoder::new(objects)?).entries()? {
        let (mut entry, mut bytes) = (entry?, Vec::new());
        let (path, size) = (entry.path()?.to_string_lossy().into_owned(), entry.size());
        if size > MEMBER_BYTES_MAX || entry.read_to_end(&mut bytes)? as u64 != size {
            return Err(io::Error::other("a member is cut off, or too large"));
        }
        let number = |text: &str| text.parse::<u8>().map_err(|_| foreign());
        take(match Vec::from_iter(path.split('/'))[..] {
            [_, "maps"] => Member::Maps(bytes),
            [_, "journals", group, name, offset] => {
                let offset = offset.parse().map_err(|_| foreign())?;
                Member::File { group: number(group)?, name: name.into(), offset, bytes }
            }
            [_, "records", group] => Member::Records { group: number(group)?, bytes },
            [_, "manifest.json"] => match serde_json::from_slice::<Versioned<Option<Manifest>>>(&bytes)? {
                Versioned { format: FORMAT, manifest: Some(manifest), .. } => Member::Manifest(manifest),
                _ => return Err(io::Error::other("a later release has written it")),
            },
            _ => return Err(foreign()),
        })?;
    }
    Ok(())
}
