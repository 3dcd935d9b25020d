//! The files in which the engine stores one keyspace: checks them for damage, and reads the records of damaged files.
//!
//! `current` names the manifest `vN` and holds its checksum. The manifest lists the tables with their checksums. A
//! table is a sequence of blocks of records in the order of their keys, each with a checksum. The format is that of
//! lsm-tree 3.

use std::collections::VecDeque;
use std::fs;
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use lsm_tree::coding::Decode;
use lsm_tree::table::block::{BlockType, Header};
use lsm_tree::table::{Block, DataBlock};
use lsm_tree::{CompressionType, ValueType};

use crate::files::{self, LenientFile, is_damage};

/// The first bytes of each block.
const BLOCK: [u8; 4] = *b"LSM\x03";

/// One version of a record. Of the versions of a key, the one with the greatest sequence number is current.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RecordVersion {
    pub key: Vec<u8>,
    pub sequence: std::cmp::Reverse<u64>,
    /// `None` if the key was removed.
    pub value: Option<Vec<u8>>,
}

/// The current table files of a keyspace, and its damaged or missing files.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SpaceFiles {
    pub tables: Vec<PathBuf>,
    pub damaged: Vec<PathBuf>,
}

/// Checks the files of a space.
pub fn check_files(folder: &Path) -> io::Result<SpaceFiles> {
    let present = present_tables(folder)?;
    // Without a manifest, any existing table file may be current.
    let without = |damaged: PathBuf, tables| SpaceFiles { tables, damaged: vec![damaged] };
    let current = folder.join("current");
    let Some((manifest, checksum)) = none_if_damaged(read_current(&current))?.flatten() else {
        // An interrupted creation of a keyspace leaves neither tables nor the file `current`.
        let is_new = present.is_empty() && !current.exists();
        return Ok(if is_new { SpaceFiles::default() } else { without(current, present) });
    };
    let manifest = folder.join(format!("v{manifest}"));
    if none_if_damaged(files::checksum(&manifest))? != Some(checksum) {
        return Ok(without(manifest, present));
    }
    let Some(listed) = listed_tables(&manifest)? else { return Ok(without(manifest, present)) };
    let mut files = SpaceFiles::default();
    for (number, checksum) in listed {
        let table = folder.join("tables").join(number.to_string());
        if none_if_damaged(files::checksum(&table))? != Some(checksum) {
            files.damaged.push(table.clone());
        }
        files.tables.push(table);
    }
    Ok(files)
}

/// Returns `None` if the error indicates a damaged file.
fn none_if_damaged<T>(read: io::Result<T>) -> io::Result<Option<T>> {
    match read {
        Ok(read) => Ok(Some(read)),
        Err(error) if is_damage(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

/// All table files that exist, current or not.
fn present_tables(folder: &Path) -> io::Result<Vec<PathBuf>> {
    match fs::read_dir(folder.join("tables")) {
        Ok(tables) => tables.map(|table| Ok(table?.path())).collect(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        Err(error) => Err(error),
    }
}

/// The number of the current manifest, and its checksum.
fn read_current(path: &Path) -> io::Result<Option<(u64, u128)>> {
    let bytes = fs::read(path)?;
    let Some((number, rest)) = bytes.split_first_chunk() else { return Ok(None) };
    let Some((checksum, [0])) = rest.split_first_chunk() else { return Ok(None) };
    Ok(Some((u64::from_le_bytes(*number), u128::from_le_bytes(*checksum))))
}

/// The numbers and checksums of the tables in a manifest.
fn listed_tables(manifest: &Path) -> io::Result<Option<Vec<(u64, u128)>>> {
    let Ok(archive) = sfa::Reader::new(manifest) else { return Ok(None) };
    let Some(section) = archive.toc().section(b"tables") else { return Ok(None) };
    let bytes = fs::read(manifest)?;
    let start = section.pos() as usize;
    let bytes = bytes.get(start..start + section.len() as usize).unwrap_or_default();
    Ok(parse_tables(bytes))
}

fn parse_tables(mut bytes: &[u8]) -> Option<Vec<(u64, u128)>> {
    fn take_array<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
        let (taken, rest) = bytes.split_first_chunk()?;
        *bytes = rest;
        Some(*taken)
    }
    let mut tables = Vec::new();
    let [levels] = take_array(&mut bytes)?;
    for _ in 0..levels {
        let [runs] = take_array(&mut bytes)?;
        for _ in 0..runs {
            for _ in 0..u32::from_le_bytes(take_array(&mut bytes)?) {
                let number = u64::from_le_bytes(take_array(&mut bytes)?);
                let [_kind_of_checksum] = take_array(&mut bytes)?;
                let checksum = u128::from_le_bytes(take_array(&mut bytes)?);
                let _sequence: [u8; 8] = take_array(&mut bytes)?;
                tables.push((number, checksum));
            }
        }
    }
    Some(tables)
}

/// Reads the records in the intact blocks of a table, in the order of their keys.
pub struct TableReader {
    input: BufReader<LenientFile>,
    at: u64,
    block: VecDeque<RecordVersion>,
    last_key: Option<Vec<u8>>,
}

impl TableReader {
    pub fn open(path: &Path) -> io::Result<TableReader> {
        let input = BufReader::with_capacity(1 << 15, LenientFile::open(path)?);
        Ok(TableReader { input, at: 0, block: VecDeque::new(), last_key: None })
    }

    /// Reads the next block. Returns `false` at the end of the table.
    fn read_block(&mut self) -> io::Result<bool> {
        self.input.seek(SeekFrom::Start(self.at))?;
        match Block::from_reader(&mut self.input, CompressionType::None) {
            Ok(block) => {
                self.at = self.input.stream_position()?;
                if block.header.block_type == BlockType::Data {
                    self.load_records_of_block(block);
                }
                Ok(true)
            }
            Err(lsm_tree::Error::Io(error)) if !is_damage(&error) => Err(error),
            Err(_) => self.find_block(),
        }
    }

    fn load_records_of_block(&mut self, block: Block) {
        let bytes = block.data.clone();
        let records: VecDeque<RecordVersion> = DataBlock::new(block)
            .iter()
            .map(|record| {
                let part = |range: &lsm_tree::table::util::SliceIndexes| &bytes[range.0..range.1];
                let shared = record.prefix.as_ref().map(part).unwrap_or_default();
                let value = record.value.as_ref().map(part).unwrap_or_default();
                RecordVersion {
                    key: [shared, part(&record.key)].concat(),
                    sequence: std::cmp::Reverse(record.seqno),
                    value: (record.value_type == ValueType::Value).then(|| value.to_vec()),
                }
            })
            .collect();
        // A client can put the bytes of a block into a value. The search through a damaged block would find this forged
        // block, but its keys would be out of order, so check the order.
        let (Some(first), Some(last)) = (records.front(), records.back()) else { return };
        if self.last_key.as_ref().is_none_or(|before| *before <= first.key) {
            self.last_key = Some(last.key.clone());
            self.block = records;
        }
    }

    /// Moves to the next possible start of a block after a damaged one.
    fn find_block(&mut self) -> io::Result<bool> {
        self.input.seek(SeekFrom::Start(self.at))?;
        if let Ok(header) = Header::decode_from(&mut self.input) {
            self.at += Header::serialized_len() as u64 + u64::from(header.data_length);
            return Ok(true);
        }
        let mut from = self.at + 1;
        let mut piece = Vec::new();
        loop {
            piece.clear();
            self.input.seek(SeekFrom::Start(from))?;
            self.input.by_ref().take(1 << 16).read_to_end(&mut piece)?;
            if let Some(offset) = piece.windows(BLOCK.len()).position(|bytes| bytes == BLOCK) {
                self.at = from + offset as u64;
                return Ok(true);
            }
            if piece.len() < BLOCK.len() {
                return Ok(false);
            }
            from += (piece.len() + 1 - BLOCK.len()) as u64;
        }
    }
}

impl Iterator for TableReader {
    type Item = io::Result<RecordVersion>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.block.is_empty() {
            match self.read_block() {
                Ok(true) => {}
                Ok(false) => return None,
                Err(error) => return Some(Err(error)),
            }
        }
        self.block.pop_front().map(Ok)
    }
}
