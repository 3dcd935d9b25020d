//! `sprintf`: the control sequences of Erlang's `io:format`, which have the form `~WIDTH.PRECISION.FILLER` and a letter.

use std::slice::Iter;

use num_traits::Signed;

use super::convert::joined;
use crate::fault::{Budget, Fault};
use crate::value::print::{append, write_list};
use crate::value::{Text, Value};

/// The cost of one control sequence.
const CONTROL_STEPS: usize = 20;

pub(super) fn sprintf(format: &[u8], values: &[Value], budget: &mut Budget) -> Result<Value<'static>, Fault> {
    let (mut reader, mut out) = (Reader { format, values: values.iter() }, Vec::new());
    while let Some(&byte) = reader.format.split_off_first() {
        if byte != b'~' {
            out.push(byte);
            continue;
        }
        let control = reader.control()?;
        budget.spend_steps(CONTROL_STEPS)?;
        budget.spend_bytes(control.width.max(control.precision).unwrap_or(0))?;
        out.extend(control.text(&mut reader)?);
    }
    if reader.values.next().is_some() {
        return Err(Fault::new("there are more values than control sequences, which begin with `~`"));
    }
    Ok(out.into())
}

/// The unused parts of the format and of the values.
struct Reader<'v> {
    format: &'v [u8],
    values: Iter<'v, Value<'v>>,
}

impl<'v> Reader<'v> {
    fn control(&mut self) -> Result<Control, Fault> {
        let sign = if self.accept(b'-') { -1 } else { 1 };
        let width = self.number()?.map(|width| width.saturating_mul(sign));
        let precision = if self.accept(b'.') { self.number()? } else { None };
        let filler = match self.accept(b'.').then(|| self.byte()).transpose()? {
            Some(b'*') => self.integer()? as u8,
            filler => filler.unwrap_or(b' '),
        };
        while self.accept(b't') || self.accept(b'l') {}
        Ok(Control {
            width: width.map(|width| width.unsigned_abs() as usize),
            is_left: width.is_some_and(i64::is_negative),
            precision: precision.map(usize::try_from).transpose().map_err(|_| invalid())?,
            filler,
            letter: self.byte()?,
        })
    }

    fn number(&mut self) -> Result<Option<i64>, Fault> {
        if self.accept(b'*') {
            return self.integer().map(Some);
        }
        let mut number = None;
        while let [digit @ b'0'..=b'9', rest @ ..] = self.format {
            number = Some(number.unwrap_or(0_i64).saturating_mul(10).saturating_add((digit - b'0').into()));
            self.format = rest;
        }
        Ok(number)
    }

    fn accept(&mut self, byte: u8) -> bool {
        self.format.first() == Some(&byte) && self.byte().is_ok()
    }

    fn byte(&mut self) -> Result<u8, Fault> {
        self.format.split_off_first().copied().ok_or_else(invalid)
    }

    fn value(&mut self) -> Result<&'v Value<'v>, Fault> {
        self.values.next().ok_or_else(|| Fault::new("there are fewer values than control sequences"))
    }

    fn integer(&mut self) -> Result<i64, Fault> {
        self.value().and_then(|value| {
            if let Value::Int(it) = value { Ok(*it) } else { Err(value.is_not("an integer")) }
        })
    }

    fn string(&mut self) -> Result<Text<'v>, Fault> {
        self.value()
            .and_then(|value| value.word().map_or_else(|| joined(value), |word| Ok(word.as_bytes().into())))
    }
}

struct Control {
    width: Option<usize>,
    is_left: bool,
    precision: Option<usize>,
    filler: u8,
    letter: u8,
}

impl Control {
    fn text(&self, reader: &mut Reader) -> Result<Vec<u8>, Fault> {
        let count = self.precision.or(self.width);
        let text = match self.letter {
            b'i' => return reader.value().map(|_| Vec::new()),
            b'n' => return Ok(vec![b'\n'; self.width.unwrap_or(1)]),
            b'p' => return Ok(term(reader.value()?, Strings::Quoted)),
            b'w' => fit(term(reader.value()?, Strings::Codes), self.precision),
            b'~' | b'c' | b's' if self.width.is_some() && count > self.width => return Err(invalid()),
            b'~' => vec![b'~'; count.unwrap_or(1)],
            b'c' => vec![reader.integer()? as u8; count.unwrap_or(1)],
            b's' => {
                let mut text = reader.string()?.into_owned();
                match self.precision {
                    Some(length) if self.precision != self.width => text.resize(length, self.filler),
                    _ => text.truncate(self.width.unwrap_or(usize::MAX)),
                }
                text
            }
            b'b' | b'B' | b'x' | b'X' | b'+' | b'#' => self.integer(reader)?,
            b'f' | b'e' | b'g' => self.decimal(reader.value()?)?.into(),
            _ => return Err(invalid()),
        };
        let text = fit(text, self.width);
        let width = if self.letter == b'w' { self.width.or(count) } else { self.width };
        let padding = vec![self.filler; width.map_or(0, |width| width - text.len())];
        Ok(if self.is_left { [text, padding] } else { [padding, text] }.concat())
    }

    fn integer(&self, reader: &mut Reader) -> Result<Vec<u8>, Fault> {
        let number = reader.value()?.to_big()?;
        let base @ 2..=36 = self.precision.unwrap_or(10) else { return Err(invalid()) };
        let mut text = if number.is_negative() { vec![b'-'] } else { Vec::new() };
        match self.letter {
            b'x' | b'X' => text.extend_from_slice(&reader.string()?),
            b'+' | b'#' => append(&mut text, format_args!("{base}#")),
            _ => {}
        }
        let digits = number.magnitude().to_str_radix(base as u32);
        text.extend(if b"BX#".contains(&self.letter) { digits.to_ascii_uppercase() } else { digits }.bytes());
        Ok(text)
    }

    fn decimal(&self, value: &Value) -> Result<String, Fault> {
        let Value::Float(number) = *value else { return Err(value.is_not("a decimal")) };
        let (digits, exponent) = digits(&format!("{:.20e}", number.abs()));
        let text = match (self.letter, self.precision.unwrap_or(6) as isize) {
            (_, 0) | (b'e', 1) => return Err(invalid()),
            (b'f', precision) => fixed(&digits, exponent, precision),
            (b'g', precision) if (0.1..10_000.0).contains(&number.abs()) && precision - 1 > exponent => {
                fixed(&digits, exponent, precision - 1 - exponent)
            }
            (_, precision) => scientific(&digits, exponent, precision.max(2) as usize),
        };
        Ok(if number.is_sign_negative() { format!("-{text}") } else { text })
    }
}

fn invalid() -> Fault {
    Fault::new("the format has an invalid control sequence")
}

/// Replaces a text that is too long by stars.
fn fit(text: Vec<u8>, width: Option<usize>) -> Vec<u8> {
    width.filter(|width| text.len() > *width).map_or(text, |width| vec![b'*'; width])
}

/// Splits a number such as `1.25e3` into its digits and its exponent.
fn digits(scientific: &str) -> (String, isize) {
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or_default();
    (mantissa.replace('.', ""), exponent.parse().unwrap_or(0))
}

/// Keeps `count` digits, and rounds a half up. A carry adds a digit in front.
fn round(digits: &str, count: usize) -> String {
    match digits.as_bytes().get(count) {
        None => digits.to_owned() + &"0".repeat(count - digits.len()),
        Some(next) => format!("{:0count$}", digits[..count].parse().unwrap_or(0) + u128::from(*next >= b'5')),
    }
}

fn fixed(digits: &str, exponent: isize, decimals: isize) -> String {
    let digits = "0".repeat((-exponent).max(0) as usize) + digits;
    let mut text = round(&digits, (exponent.max(0) + 1 + decimals) as usize);
    text.insert(text.len() - decimals as usize, '.');
    text
}

fn scientific(digits: &str, exponent: isize, count: usize) -> String {
    let text = round(digits, count);
    format!("{}.{}e{:+}", &text[..1], &text[1..count], exponent + isize::from(text.len() > count))
}

/// The way in which a term shows printable characters.
#[derive(Clone, Copy, PartialEq)]
enum Strings {
    Quoted,
    Codes,
}

/// Returns a value in the syntax of Erlang, on one line.
fn term(value: &Value, strings: Strings) -> Vec<u8> {
    let mut out = Vec::new();
    write_term(value, strings, &mut out);
    out
}

fn write_term(value: &Value, strings: Strings, out: &mut Vec<u8>) {
    let quote = |codes: &mut dyn Iterator<Item = Option<u8>>| {
        codes.collect::<Option<Vec<u8>>>().filter(|it| strings == Strings::Quoted && !it.is_empty())
    };
    match value {
        Value::Float(number) => out.extend(shortest(*number).bytes()),
        Value::Text(text) => {
            let codes = text.iter().map(|byte| Value::Int((*byte).into()));
            match quote(&mut codes.clone().map(|code| code.printable())) {
                Some(_) => write_list(b"<<>>", [&**text], out, write_string),
                None => write_list(b"<<>>", codes, out, |code, out| code.write_json(out)),
            }
        }
        Value::Array(items) => match quote(&mut items.iter().map(Value::printable)) {
            Some(text) => write_string(&text, out),
            None => write_list(b"[]", items, out, |item, out| write_term(item, strings, out)),
        },
        Value::Object(object) => {
            out.push(b'#');
            write_list(b"{}", object.iter(), out, |(key, value), out| {
                write_term(&key.into(), strings, out);
                out.extend(b" => ");
                write_term(value, strings, out);
            });
        }
        other => other.write_text(out),
    }
}

fn write_string(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    for byte in text {
        match b"\"\\\x08\t\n\x0B\x0C\r\x1B".iter().position(|special| special == byte) {
            Some(index) => out.extend([b'\\', b"\"\\btnvfre"[index]]),
            None => out.push(*byte),
        }
    }
    out.push(b'"');
}

/// Returns the shorter of `100.0` and `1.0e2`.
fn shortest(number: f64) -> String {
    let plain = if number.fract() == 0.0 { format!("{number}.0") } else { number.to_string() };
    let scientific = format!("{number:e}");
    let scientific = if scientific.contains('.') { scientific } else { scientific.replace('e', ".0e") };
    if plain.len() <= scientific.len() && number.abs() < (1_u64 << f64::MANTISSA_DIGITS) as f64 {
        plain
    } else {
        scientific
    }
}
