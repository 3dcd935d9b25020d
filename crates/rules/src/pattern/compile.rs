//! Compiles the syntax tree of a regular expression into instructions. Counted repetitions such as `a{3}` are unrolled.

use super::class::ByteClass;
use super::parse::{Anchor, Group, Node, ParseResult, Tree};

/// Limit on the work of compiling one pattern: the number of visited syntax nodes plus emitted instructions.
const WORK_MAX: usize = 40_000;

#[derive(Clone, Debug)]
pub(super) enum Instruction {
    Byte(ByteClass),
    Anchor(Anchor),
    Reference {
        group: usize,
        ignores_case: bool,
    },
    /// Continues at instruction `first`, and backtracks to `second` if that fails. `number` identifies the fork.
    Fork {
        first: usize,
        second: usize,
        number: usize,
    },
    Jump(usize),
    /// Stores the current text position in a register.
    Save(usize),
    /// Exits a loop if its last iteration consumed no input, that is, the text position still equals the register.
    LeaveIfEmpty {
        register: usize,
        to: usize,
    },
    /// Moves the text position back by this many bytes, for a look-behind.
    Back(usize),
    /// Matches an atomic group or a look-around, whose instructions follow, and then continues at `next`.
    Inner {
        group: Group,
        next: usize,
    },
    Match,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Bytecode {
    pub instructions: Vec<Instruction>,
    pub groups: usize,
    /// Number of registers: two for each capture group (start and end), and then one for each loop.
    pub registers: usize,
    pub forks: usize,
    pub has_references: bool,
    pub work: usize,
}

impl Bytecode {
    pub(super) fn new(tree: &Tree) -> ParseResult<Bytecode> {
        let mut code = Bytecode { groups: tree.groups, registers: 2 * tree.groups, ..Bytecode::default() };
        code.compile_node(&tree.root)?;
        code.push(Instruction::Match);
        Ok(code)
    }

    fn compile_node(&mut self, node: &Node) -> ParseResult<()> {
        self.count_node()?;
        match *node {
            Node::Byte(class) => self.push(Instruction::Byte(class)),
            Node::Anchor(anchor) => self.push(Instruction::Anchor(anchor)),
            Node::Reference { group, .. } if group == 0 || group >= self.groups => {
                return Err("a reference names no group");
            }
            Node::Reference { group, ignores_case } => {
                self.has_references = true;
                self.push(Instruction::Reference { group, ignores_case });
            }
            Node::Group(group @ Group::Plain, ref alternatives) => self.compile_alternatives(group, alternatives)?,
            Node::Group(group @ Group::Capture(number), ref alternatives) => {
                self.push(Instruction::Save(2 * number));
                self.compile_alternatives(group, alternatives)?;
                self.push(Instruction::Save(2 * number + 1));
            }
            Node::Group(group, ref alternatives) => {
                let start = self.reserve_instruction();
                self.compile_alternatives(group, alternatives)?;
                self.push(Instruction::Match);
                self.instructions[start] = Instruction::Inner { group, next: self.next_index() };
            }
            Node::Repeat { ref node, min, max, is_lazy } => {
                for fork in self.compile_repetition(node, min, max)? {
                    let (first, second) =
                        if is_lazy { (self.next_index(), fork + 1) } else { (fork + 1, self.next_index()) };
                    self.set_fork(fork, first, second);
                }
            }
        }
        Ok(())
    }

    fn compile_alternatives(&mut self, group: Group, alternatives: &[Vec<Node>]) -> ParseResult<()> {
        let mut jumps = Vec::new();
        for (index, sequence) in alternatives.iter().enumerate() {
            let fork = (index + 1 < alternatives.len()).then(|| self.reserve_instruction());
            if let Group::Look { is_behind: true, .. } = group {
                let length = self.lookbehind_length(sequence)?;
                self.push(Instruction::Back(length));
            }
            sequence.iter().try_for_each(|node| self.compile_node(node))?;
            if let Some(fork) = fork {
                jumps.push(self.reserve_instruction());
                self.set_fork(fork, fork + 1, self.next_index());
            }
        }
        jumps.into_iter().for_each(|jump| self.instructions[jump] = Instruction::Jump(self.next_index()));
        Ok(())
    }

    /// Compiles a repetition. Returns the indexes reserved for the forks that choose between another iteration and the exit.
    fn compile_repetition(&mut self, node: &Node, min: usize, max: Option<usize>) -> ParseResult<Vec<usize>> {
        (0..min).try_for_each(|_| self.compile_node(node))?;
        if let Some(max) = max {
            let mut forks = Vec::new();
            for _ in min..max {
                forks.push(self.reserve_instruction());
                self.compile_node(node)?;
            }
            return Ok(forks);
        }
        let fork = self.reserve_instruction();
        if let Node::Byte(_) = node {
            self.compile_node(node)?;
        } else {
            let register = self.registers;
            self.registers += 1;
            self.push(Instruction::Save(register));
            self.compile_node(node)?;
            self.push(Instruction::LeaveIfEmpty { register, to: self.next_index() + 2 });
        }
        self.push(Instruction::Jump(fork));
        Ok(vec![fork])
    }

    /// Returns the number of bytes that a part of a look-behind matches.
    fn lookbehind_length(&mut self, sequence: &[Node]) -> ParseResult<usize> {
        const VARIES: &str = "a look-behind has no fixed length";
        self.count_node()?;
        sequence.iter().try_fold(0_usize, |sum, node| {
            self.count_node()?;
            Ok(sum.saturating_add(match node {
                Node::Byte(_) => 1,
                Node::Anchor(_) | Node::Group(Group::Look { .. }, _) => 0,
                Node::Repeat { node, min, max, .. } if *max == Some(*min) => {
                    self.lookbehind_length(std::slice::from_ref(node))?.saturating_mul(*min)
                }
                Node::Group(_, alternatives) => {
                    let mut lengths =
                        alternatives.iter().map(|it| self.lookbehind_length(it)).collect::<ParseResult<Vec<_>>>()?;
                    lengths.dedup();
                    if let [length] = lengths[..] { length } else { return Err(VARIES) }
                }
                _ => return Err(VARIES),
            }))
        })
    }

    fn count_node(&mut self) -> ParseResult<()> {
        self.work += 1;
        if self.work > WORK_MAX { Err("it is too large") } else { Ok(()) }
    }

    fn set_fork(&mut self, at: usize, first: usize, second: usize) {
        self.instructions[at] = Instruction::Fork { first, second, number: self.forks };
        self.forks += 1;
    }

    fn push(&mut self, instruction: Instruction) {
        self.work += 1;
        self.instructions.push(instruction);
    }

    /// Adds a placeholder for an instruction whose jump target is not known yet, and returns its index.
    fn reserve_instruction(&mut self) -> usize {
        self.push(Instruction::Match);
        self.next_index() - 1
    }

    fn next_index(&self) -> usize {
        self.instructions.len()
    }
}
