//! Runs the instructions of a regular expression by backtracking, with an explicit stack.
//!
//! After many failures, a search starts to memoize the forks that it has tried at each position. Without look-around and
//! back-references, its time is then linear in the length of the text, even for a pattern such as `(a+)+b`.

use std::ops::Range;

use smallvec::SmallVec;

use super::class::{is_word, other_case};
use super::compile::{Bytecode, Instruction};
use super::parse::{Anchor, Group};
use crate::fault::{Budget, Fault};

const UNSET: usize = usize::MAX;
/// Number of failed steps after which the search starts to memoize the branch points (forks) that it has tried.
const FAILURES_MIN: usize = 256;

pub(super) struct Search<'t> {
    code: &'t Bytecode,
    text: &'t [u8],
    registers: SmallVec<usize, 16>,
    stack: SmallVec<BacktrackEntry, 32>,
    /// The previous match.
    last: Option<Range<usize>>,
    failures: usize,
    /// A bitmap of the branch points already tried at each text position. It is empty until memoization starts.
    tried: Vec<u64>,
}

#[derive(Clone, Copy)]
enum BacktrackEntry {
    Retry { instruction: u32, at: usize },
    Restore { register: u32, value: usize },
}

impl<'t> Search<'t> {
    pub(super) fn new(code: &'t Bytecode, text: &'t [u8]) -> Search<'t> {
        Search {
            code,
            text,
            registers: std::iter::repeat_n(UNSET, code.registers).collect(),
            stack: SmallVec::new(),
            last: None,
            failures: 0,
            tried: Vec::new(),
        }
    }

    /// Finds the next match after the previous match.
    pub(super) fn next_match(&mut self, budget: &mut Budget) -> Result<Option<Range<usize>>, Fault> {
        budget.spend_steps(self.registers.len())?;
        self.registers.fill(UNSET);
        self.stack.clear();
        (self.failures, self.tried) = (0, Vec::new());
        for start in self.last.as_ref().map_or(0, |last| last.end)..=self.text.len() {
            match &self.code.instructions[0] {
                Instruction::Anchor(Anchor::Start) if start > 0 => break,
                Instruction::Byte(class) if !self.text.get(start).is_some_and(|byte| class.contains(*byte)) => {
                    continue;
                }
                _ => {}
            }
            if let Some(end) = self.run(0, start, budget)? {
                (self.registers[0], self.registers[1], self.last) = (start, end, Some(start..end));
                return Ok(self.last.clone());
            }
        }
        Ok(None)
    }

    /// Returns the text of a group that has matched.
    pub(super) fn group(&self, number: usize) -> Option<&'t [u8]> {
        let &[start, end] = self.registers.as_chunks().0[..self.code.groups].get(number)?;
        self.text.get(start..end)
    }

    /// Runs from instruction `entry`, and returns the end of the match. A failure restores the stack and the registers.
    fn run(&mut self, entry: usize, start: usize, budget: &mut Budget) -> Result<Option<usize>, Fault> {
        let (base, is_outermost) = (self.stack.len(), entry == 0);
        let (mut instruction, mut at) = (entry, start);
        loop {
            budget.spend_steps(1)?;
            let next = instruction + 1;
            let moved = match self.code.instructions[instruction] {
                Instruction::Byte(ref class) => {
                    self.text.get(at).is_some_and(|byte| class.contains(*byte)).then_some((next, at + 1))
                }
                Instruction::Anchor(anchor) => self.anchor_matches(anchor, at).then_some((next, at)),
                Instruction::Reference { group, ignores_case } => {
                    let same = |(a, b): (&u8, &u8)| a == b || (ignores_case && other_case(*a) == *b);
                    let wanted = self.group(group).filter(|wanted| wanted.len() <= self.text.len() - at);
                    budget.spend_steps(wanted.map_or(0, <[u8]>::len) / 4)?;
                    wanted
                        .filter(|wanted| wanted.iter().zip(&self.text[at..]).all(same))
                        .map(|wanted| (next, at + wanted.len()))
                }
                Instruction::Fork { number, .. } if is_outermost && self.test_and_set_visited(number, at) => None,
                Instruction::Fork { first, second, .. } => {
                    budget.check_bytes(self.stack.len() * size_of::<BacktrackEntry>())?;
                    self.stack.push(BacktrackEntry::Retry { instruction: second as u32, at });
                    Some((first, at))
                }
                Instruction::Jump(to) => Some((to, at)),
                Instruction::Save(register) => {
                    self.stack
                        .push(BacktrackEntry::Restore { register: register as u32, value: self.registers[register] });
                    self.registers[register] = at;
                    Some((next, at))
                }
                Instruction::LeaveIfEmpty { register, to } => {
                    Some((if self.registers[register] == at { to } else { next }, at))
                }
                Instruction::Back(length) => at.checked_sub(length).map(|at| (next, at)),
                Instruction::Inner { group, next: behind } => {
                    self.match_atomic_or_lookaround(group, next, at, budget)?.map(|at| (behind, at))
                }
                // The same empty match must not be found twice.
                Instruction::Match if is_outermost && self.last == Some(start..at) => None,
                Instruction::Match => return Ok(Some(at)),
            };
            if moved.is_none() {
                self.count_failure(budget)?;
            }
            let Some(state) = moved.or_else(|| self.backtrack(base)) else { return Ok(None) };
            (instruction, at) = state;
        }
    }

    /// Matches an atomic group or a look-around. The search keeps its captures, but never backtracks into it.
    fn match_atomic_or_lookaround(
        &mut self,
        group: Group,
        entry: usize,
        at: usize,
        budget: &mut Budget,
    ) -> Result<Option<usize>, Fault> {
        let base = self.stack.len();
        let end = self.run(entry, at, budget)?;
        let captures: Vec<_> =
            self.stack.drain(base..).filter(|undo| matches!(undo, BacktrackEntry::Restore { .. })).collect();
        budget.spend_steps(captures.len())?;
        self.stack.extend(captures);
        Ok(if let Group::Look { is_negative, .. } = group { (end.is_some() != is_negative).then_some(at) } else { end })
    }

    fn backtrack(&mut self, base: usize) -> Option<(usize, usize)> {
        while self.stack.len() > base {
            match self.stack.pop()? {
                BacktrackEntry::Retry { instruction, at } => return Some((instruction as usize, at)),
                BacktrackEntry::Restore { register, value } => self.registers[register as usize] = value,
            }
        }
        None
    }

    /// Counts a failed step. Allocates the memoization bitmap once backtracking has cost as much as that allocation.
    fn count_failure(&mut self, budget: &Budget) -> Result<(), Fault> {
        self.failures += 1;
        let words = (self.code.forks * (self.text.len() + 1)).div_ceil(64);
        if self.failures == FAILURES_MIN + words && !self.code.has_references {
            budget.check_bytes(words * 8)?;
            self.tried = vec![0; words];
        }
        Ok(())
    }

    fn test_and_set_visited(&mut self, fork: usize, at: usize) -> bool {
        let bit = at * self.code.forks + fork;
        let mask = 1 << (bit % 64);
        self.tried.get_mut(bit / 64).is_some_and(|word| std::mem::replace(word, *word | mask) & mask != 0)
    }

    fn anchor_matches(&self, anchor: Anchor, at: usize) -> bool {
        let (before, after) = self.text.split_at(at);
        let is_boundary = || before.last().copied().is_some_and(is_word) != after.first().copied().is_some_and(is_word);
        match anchor {
            Anchor::Start => before.is_empty(),
            Anchor::End => after.is_empty(),
            Anchor::LastLineEnd => matches!(after, [] | [b'\n']),
            Anchor::LineStart => matches!((before, after), ([], _) | ([.., b'\n'], [_, ..])),
            Anchor::LineEnd => matches!(after, [] | [b'\n', ..]),
            Anchor::WordBoundary => is_boundary(),
            Anchor::NoWordBoundary => !is_boundary(),
        }
    }
}
