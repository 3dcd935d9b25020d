//! Decoder of Erlang's external term format, in which Mnesia stores its records. (ERTS User's Guide, "External Term Format".)

use config::erlang_term::Term;

/// First byte of every term.
const VERSION: u8 = 131;
/// Maximum depth of nested terms, so that a damaged file cannot exhaust the stack.
const DEPTH_MAX: usize = 64;
/// Maximum number of subterms in a term. A subterm can take one byte in a file, but dozens in memory.
const PARTS_MAX: usize = 4 << 20;

/// Decodes a term that fills `bytes`. Pids, references and numbers of more than 64 bits become atoms such as `#Pid`, because
/// the import does not need them. Returns `None` if the bytes are not a valid term.
pub(crate) fn decode(bytes: &[u8]) -> Option<Term> {
    let (&VERSION, rest) = bytes.split_first()? else { return None };
    let mut reader = Reader { rest, parts: 0 };
    let term = reader.read_term(0)?;
    reader.rest.is_empty().then_some(term)
}

struct Reader<'a> {
    rest: &'a [u8],
    parts: usize,
}

impl<'a> Reader<'a> {
    fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.rest.split_at_checked(count)?;
        self.rest = rest;
        Some(taken)
    }

    /// Reads a big-endian unsigned number that is `bytes` bytes long.
    fn read_uint(&mut self, bytes: usize) -> Option<usize> {
        Some(self.take(bytes)?.iter().fold(0, |number, byte| number << 8 | usize::from(*byte)))
    }

    /// Reads a length prefix of `length_bytes` bytes, and then returns that many bytes.
    fn read_length_prefixed(&mut self, length_bytes: usize) -> Option<&'a [u8]> {
        let length = self.read_uint(length_bytes)?;
        self.take(length)
    }

    fn read_term(&mut self, depth: usize) -> Option<Term> {
        self.parts += 1;
        if depth > DEPTH_MAX || self.parts > PARTS_MAX {
            return None;
        }
        Some(match self.read_uint(1)? {
            97 => Term::Integer(self.read_uint(1)? as i64),
            98 => Term::Integer(i64::from(self.read_uint(4)? as u32 as i32)),
            110 => self.read_big_integer(1)?,
            111 => self.read_big_integer(4)?,
            70 => Term::Float(f64::from_be_bytes(self.take(8)?.try_into().ok()?)),
            99 => Term::Float(decode_utf8_lossy(self.take(31)?).trim_end_matches('\0').parse().ok()?),
            100 => Term::Atom(latin1(self.read_length_prefixed(2)?)),
            115 => Term::Atom(latin1(self.read_length_prefixed(1)?)),
            118 => Term::Atom(decode_utf8_lossy(self.read_length_prefixed(2)?)),
            119 => Term::Atom(decode_utf8_lossy(self.read_length_prefixed(1)?)),
            109 => Term::Binary(self.read_length_prefixed(4)?.to_vec()),
            107 => Term::Text(latin1(self.read_length_prefixed(2)?)),
            106 => Term::List(Vec::new()),
            108 => {
                let count = self.read_uint(4)?;
                let mut parts = self.read_terms(count, depth)?;
                match self.read_term(depth + 1)? {
                    Term::List(end) if end.is_empty() => {}
                    end => parts.push(end),
                }
                Term::List(parts)
            }
            104 => {
                let count = self.read_uint(1)?;
                Term::Tuple(self.read_terms(count, depth)?)
            }
            105 => {
                let count = self.read_uint(4)?;
                Term::Tuple(self.read_terms(count, depth)?)
            }
            116 => {
                let count = self.read_uint(4)?;
                let mut pairs = Vec::new();
                for _ in 0..count {
                    pairs.push((self.read_term(depth + 1)?, self.read_term(depth + 1)?));
                }
                Term::Map(pairs)
            }
            103 => self.skip_opaque_term("#Pid", 9, depth)?,
            88 => self.skip_opaque_term("#Pid", 12, depth)?,
            102 => self.skip_opaque_term("#Port", 5, depth)?,
            89 => self.skip_opaque_term("#Port", 8, depth)?,
            120 => self.skip_opaque_term("#Port", 12, depth)?,
            101 => self.skip_opaque_term("#Ref", 5, depth)?,
            114 => {
                let words = self.read_uint(2)?;
                self.skip_opaque_term("#Ref", 1 + 4 * words, depth)?
            }
            90 => {
                let words = self.read_uint(2)?;
                self.skip_opaque_term("#Ref", 4 + 4 * words, depth)?
            }
            112 => {
                let rest = self.read_uint(4)?.checked_sub(4)?;
                self.take(rest)?;
                Term::Atom("#Fun".to_owned())
            }
            113 => {
                self.read_terms(3, depth)?;
                Term::Atom("#Fun".to_owned())
            }
            _ => return None,
        })
    }

    fn read_terms(&mut self, count: usize, depth: usize) -> Option<Vec<Term>> {
        // The count may be corrupt, so do not preallocate memory for it.
        (0..count).map(|_| self.read_term(depth + 1)).collect()
    }

    /// Reads an Erlang big integer, whose bytes are little endian.
    fn read_big_integer(&mut self, length_bytes: usize) -> Option<Term> {
        let length = self.read_uint(length_bytes)?;
        let is_negative = self.read_uint(1)? != 0;
        let bytes = self.take(length)?;
        let size = bytes
            .iter()
            .rev()
            .try_fold(0_u64, |number, byte| number.checked_mul(256).map(|number| number | u64::from(*byte)));
        let number = size.and_then(|size| i64::try_from(size).ok()).map(|size| if is_negative { -size } else { size });
        Some(number.map_or_else(|| Term::Atom("#Big".to_owned()), Term::Integer))
    }

    /// Skips a pid, port or reference (a node name, then `bytes` bytes), and returns the placeholder atom `name`.
    fn skip_opaque_term(&mut self, name: &str, bytes: usize, depth: usize) -> Option<Term> {
        self.read_term(depth + 1)?;
        self.take(bytes)?;
        Some(Term::Atom(name.to_owned()))
    }
}

fn decode_utf8_lossy(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn latin1(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| char::from(*byte)).collect()
}
