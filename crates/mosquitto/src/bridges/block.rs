//! One `connection` block, with the settings of the bridge that it becomes.

use std::fmt::Display;
use std::ops::RangeInclusive;

use crate::conf::{Block, Line};
use crate::conversion::Conversion;

pub(super) struct BridgeBlock<'a> {
    block: &'a Block,
    /// The beginning of the keys of the bridge.
    prefix: String,
    pub out: &'a mut Conversion,
}

impl<'a> BridgeBlock<'a> {
    pub fn new(block: &'a Block, name: &str, out: &'a mut Conversion) -> BridgeBlock<'a> {
        BridgeBlock { block, prefix: format!("bridge.mqtt.{name}"), out }
    }

    pub fn head(&self) -> &'a Line {
        &self.block.head
    }

    pub fn take(&self, option: &str) -> Option<&'a Line> {
        self.block.options.take(option)
    }

    pub fn take_all(&self, option: &str) -> Vec<&'a Line> {
        self.block.options.take_all(option)
    }

    pub fn flag(&mut self, option: &str) -> Option<(bool, &'a Line)> {
        let line = self.take(option)?;
        Some((line.flag(self.out)?, line))
    }

    pub fn is_on(&mut self, option: &str, default: bool) -> bool {
        self.flag(option).map_or(default, |(is_on, _)| is_on)
    }

    pub fn number(&mut self, option: &str, range: RangeInclusive<i64>) -> Option<(i64, &'a Line)> {
        let line = self.take(option)?;
        let number = line.number(self.out)?;
        if !range.contains(&number) {
            self.refuse(line, format!("the value of {option} is out of range"));
            return None;
        }
        Some((number, line))
    }

    pub fn key(&self, field: &str) -> String {
        format!("{}.{field}", self.prefix)
    }

    pub fn is_set(&self, field: &str) -> bool {
        self.out.settings.contains_key(&self.key(field))
    }

    pub fn set(&mut self, field: &str, value: impl Display, origin: &Line) {
        let key = self.key(field);
        self.out.set(key, value, Some(&origin.place));
    }

    /// Sets a value that follows from the block as a whole.
    pub fn set_default(&mut self, field: &str, value: impl Display) {
        self.set(field, value, self.head());
    }

    pub fn refuse(&mut self, line: &Line, why: impl Into<String>) {
        self.out.refuse(&line.place, why);
    }

    /// Reports an option as having no effect, if the block has it.
    pub fn ignore(&mut self, option: &str, why: &str) {
        if let Some(line) = self.take(option) {
            self.out.ignore(&line.place, format!("{option}: {why}"));
        }
    }
}
