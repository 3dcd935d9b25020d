//! Turns the tree of a regular expression into instructions. Counted repetitions are written out.

use super::class::Class;
use super::parse::{Anchor, Group, Node, Parsed, Tree};

/// Maximum number of visited nodes and instructions.
const WORK_MAX: usize = 40_000;

#[derive(Clone, Debug)]
pub(super) enum Instruction {
    Byte(Class),
    Anchor(Anchor),
    Reference {
        group: usize,
        ignores_case: bool,
    },
    /// Tries `first`, and `second` if that fails. Forks are numbered.
    Fork {
        first: usize,
        second: usize,
        number: usize,
    },
    Jump(usize),
    /// Stores the position in a register.
    Save(usize),
    /// Leaves a loop whose turn has not moved from the position in the register.
    LeaveIfEmpty {
        register: usize,
        to: usize,
    },
    /// Moves back, for a look-behind.
    Back(usize),
    /// Matches the following instructions by themselves, and goes on at `next`.
    Inner {
        group: Group,
        next: usize,
    },
    Match,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Code {
    pub instructions: Vec<Instruction>,
    pub groups: usize,
    /// The start and end of each group, and then one register for each loop.
    pub registers: usize,
    pub forks: usize,
    pub has_references: bool,
    pub work: usize,
}

impl Code {
    pub(super) fn new(tree: &Tree) -> Parsed<Code> {
        let mut code = Code { groups: tree.groups, registers: 2 * tree.groups, ..Code::default() };
        code.node(&tree.root)?;
        code.push(Instruction::Match);
        Ok(code)
    }

    fn node(&mut self, node: &Node) -> Parsed<()> {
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
            Node::Group(group @ Group::Plain, ref alternatives) => self.alternatives(group, alternatives)?,
            Node::Group(group @ Group::Capture(number), ref alternatives) => {
                self.push(Instruction::Save(2 * number));
                self.alternatives(group, alternatives)?;
                self.push(Instruction::Save(2 * number + 1));
            }
            Node::Group(group, ref alternatives) => {
                let start = self.reserve();
                self.alternatives(group, alternatives)?;
                self.push(Instruction::Match);
                self.instructions[start] = Instruction::Inner { group, next: self.end() };
            }
            Node::Repeat { ref node, min, max, is_lazy } => {
                for fork in self.repeat(node, min, max)? {
                    let (first, second) =
                        if is_lazy { (self.end(), fork + 1) } else { (fork + 1, self.end()) };
                    self.fork(fork, first, second);
                }
            }
        }
        Ok(())
    }

    fn alternatives(&mut self, group: Group, alternatives: &[Vec<Node>]) -> Parsed<()> {
        let mut jumps = Vec::new();
        for (index, sequence) in alternatives.iter().enumerate() {
            let fork = (index + 1 < alternatives.len()).then(|| self.reserve());
            if let Group::Look { is_behind: true, .. } = group {
                let length = self.length(sequence)?;
                self.push(Instruction::Back(length));
            }
            sequence.iter().try_for_each(|node| self.node(node))?;
            if let Some(fork) = fork {
                jumps.push(self.reserve());
                self.fork(fork, fork + 1, self.end());
            }
        }
        jumps.into_iter().for_each(|jump| self.instructions[jump] = Instruction::Jump(self.end()));
        Ok(())
    }

    /// Returns the reserved places of the forks between a further turn and the end.
    fn repeat(&mut self, node: &Node, min: usize, max: Option<usize>) -> Parsed<Vec<usize>> {
        (0..min).try_for_each(|_| self.node(node))?;
        if let Some(max) = max {
            let mut forks = Vec::new();
            for _ in min..max {
                forks.push(self.reserve());
                self.node(node)?;
            }
            return Ok(forks);
        }
        let fork = self.reserve();
        if let Node::Byte(_) = node {
            self.node(node)?;
        } else {
            let register = self.registers;
            self.registers += 1;
            self.push(Instruction::Save(register));
            self.node(node)?;
            self.push(Instruction::LeaveIfEmpty { register, to: self.end() + 2 });
        }
        self.push(Instruction::Jump(fork));
        Ok(vec![fork])
    }

    /// Returns the number of bytes that a part of a look-behind matches.
    fn length(&mut self, sequence: &[Node]) -> Parsed<usize> {
        const VARIES: &str = "a look-behind has no fixed length";
        self.count_node()?;
        sequence.iter().try_fold(0_usize, |sum, node| {
            self.count_node()?;
            Ok(sum.saturating_add(match node {
                Node::Byte(_) => 1,
                Node::Anchor(_) | Node::Group(Group::Look { .. }, _) => 0,
                Node::Repeat { node, min, max, .. } if *max == Some(*min) => {
                    self.length(std::slice::from_ref(node))?.saturating_mul(*min)
                }
                Node::Group(_, alternatives) => {
                    let mut lengths =
                        alternatives.iter().map(|it| self.length(it)).collect::<Parsed<Vec<_>>>()?;
                    lengths.dedup();
                    if let [length] = lengths[..] { length } else { return Err(VARIES) }
                }
                _ => return Err(VARIES),
            }))
        })
    }

    fn count_node(&mut self) -> Parsed<()> {
        self.work += 1;
        if self.work > WORK_MAX { Err("it is too large") } else { Ok(()) }
    }

    fn fork(&mut self, at: usize, first: usize, second: usize) {
        self.instructions[at] = Instruction::Fork { first, second, number: self.forks };
        self.forks += 1;
    }

    fn push(&mut self, instruction: Instruction) {
        self.work += 1;
        self.instructions.push(instruction);
    }

    /// Adds a place for an instruction whose target is not yet known.
    fn reserve(&mut self) -> usize {
        self.push(Instruction::Match);
        self.end() - 1
    }

    fn end(&self) -> usize {
        self.instructions.len()
    }
}
