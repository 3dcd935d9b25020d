//! `sprintf`: the control sequences of Erlang's `io:format`, which have the form `~WIDTH.PRECISION.FILLER` and a letter.

use std::slice::Iter;

use num_traits::Signed;

use super::convert::flatten_to_text;
use crate::fault::{Budget, Fault};
use crate::value::print::{append_formatted, write_list};
use crate::value::{Text, Value};

/// The cost of one control sequence of `sprintf`, in budget steps.
const CONTROL_STEPS: usize = 20;

pub(super) fn sprintf(format: &[u8], values: &[Value], budget: &mut Budget) -> Result<Value<'static>, Fault> {
    let (mut reader, mut out) = (FormatReader { format, values: values.iter() }, Vec::new());
    while let Some(&byte) = reader.format.split_off_first() {
        if byte != b'~' {
            out.push(byte);
            continue;
        }
        let control = reader.read_control_sequence()?;
        budget.spend_steps(CONTROL_STEPS)?;
        budget.spend_bytes(control.width.max(control.precision).unwrap_or(0))?;
        out.extend(control.render(&mut reader)?);
    }
    if reader.values.next().is_some() {
        return Err(Fault::new("there are more values than control sequences, which begin with `~`"));
    }
    Ok(out.into())
}

/// Reads the format string and the values of `sprintf`. It holds the parts that are not consumed yet.
struct FormatReader<'v> {
    format: &'v [u8],
    values: Iter<'v, Value<'v>>,
}

impl<'v> FormatReader<'v> {
    fn read_control_sequence(&mut self) -> Result<ControlSequence, Fault> {
        let sign = if self.consume_if(b'-') { -1 } else { 1 };
        let width = self.read_number()?.map(|width| width.saturating_mul(sign));
        let precision = if self.consume_if(b'.') { self.read_number()? } else { None };
        let filler = match self.consume_if(b'.').then(|| self.next_byte()).transpose()? {
            Some(b'*') => self.next_integer()? as u8,
            filler => filler.unwrap_or(b' '),
        };
        while self.consume_if(b't') || self.consume_if(b'l') {}
        Ok(ControlSequence {
            width: width.map(|width| width.unsigned_abs() as usize),
            is_left: width.is_some_and(i64::is_negative),
            precision: precision.map(usize::try_from).transpose().map_err(|_| invalid_control_sequence())?,
            filler,
            letter: self.next_byte()?,
        })
    }

    fn read_number(&mut self) -> Result<Option<i64>, Fault> {
        if self.consume_if(b'*') {
            return self.next_integer().map(Some);
        }
        let mut number = None;
        while let [digit @ b'0'..=b'9', rest @ ..] = self.format {
            number = Some(number.unwrap_or(0_i64).saturating_mul(10).saturating_add((digit - b'0').into()));
            self.format = rest;
        }
        Ok(number)
    }

    fn consume_if(&mut self, byte: u8) -> bool {
        self.format.first() == Some(&byte) && self.next_byte().is_ok()
    }

    fn next_byte(&mut self) -> Result<u8, Fault> {
        self.format.split_off_first().copied().ok_or_else(invalid_control_sequence)
    }

    fn next_value(&mut self) -> Result<&'v Value<'v>, Fault> {
        self.values.next().ok_or_else(|| Fault::new("there are fewer values than control sequences"))
    }

    fn next_integer(&mut self) -> Result<i64, Fault> {
        self.next_value()
            .and_then(|value| if let Value::Int(it) = value { Ok(*it) } else { Err(value.type_error("an integer")) })
    }

    fn next_string(&mut self) -> Result<Text<'v>, Fault> {
        self.next_value().and_then(|value| {
            value.atom_name().map_or_else(|| flatten_to_text(value), |word| Ok(word.as_bytes().into()))
        })
    }
}

struct ControlSequence {
    width: Option<usize>,
    is_left: bool,
    precision: Option<usize>,
    filler: u8,
    letter: u8,
}

impl ControlSequence {
    fn render(&self, reader: &mut FormatReader) -> Result<Vec<u8>, Fault> {
        let count = self.precision.or(self.width);
        let text = match self.letter {
            b'i' => return reader.next_value().map(|_| Vec::new()),
            b'n' => return Ok(vec![b'\n'; self.width.unwrap_or(1)]),
            b'p' => return Ok(format_erlang_term(reader.next_value()?, StringStyle::Quoted)),
            b'w' => asterisks_if_too_long(format_erlang_term(reader.next_value()?, StringStyle::Codes), self.precision),
            b'~' | b'c' | b's' if self.width.is_some() && count > self.width => {
                return Err(invalid_control_sequence());
            }
            b'~' => vec![b'~'; count.unwrap_or(1)],
            b'c' => vec![reader.next_integer()? as u8; count.unwrap_or(1)],
            b's' => {
                let mut text = reader.next_string()?.into_owned();
                match self.precision {
                    Some(length) if self.precision != self.width => text.resize(length, self.filler),
                    _ => text.truncate(self.width.unwrap_or(usize::MAX)),
                }
                text
            }
            b'b' | b'B' | b'x' | b'X' | b'+' | b'#' => self.format_integer(reader)?,
            b'f' | b'e' | b'g' => self.format_decimal(reader.next_value()?)?.into(),
            _ => return Err(invalid_control_sequence()),
        };
        let text = asterisks_if_too_long(text, self.width);
        let width = if self.letter == b'w' { self.width.or(count) } else { self.width };
        let padding = vec![self.filler; width.map_or(0, |width| width - text.len())];
        Ok(if self.is_left { [text, padding] } else { [padding, text] }.concat())
    }

    fn format_integer(&self, reader: &mut FormatReader) -> Result<Vec<u8>, Fault> {
        let number = reader.next_value()?.to_big_int()?;
        let base @ 2..=36 = self.precision.unwrap_or(10) else { return Err(invalid_control_sequence()) };
        let mut text = if number.is_negative() { vec![b'-'] } else { Vec::new() };
        match self.letter {
            b'x' | b'X' => text.extend_from_slice(&reader.next_string()?),
            b'+' | b'#' => append_formatted(&mut text, format_args!("{base}#")),
            _ => {}
        }
        let digits = number.magnitude().to_str_radix(base as u32);
        text.extend(if b"BX#".contains(&self.letter) { digits.to_ascii_uppercase() } else { digits }.bytes());
        Ok(text)
    }

    fn format_decimal(&self, value: &Value) -> Result<String, Fault> {
        let Value::Float(number) = *value else { return Err(value.type_error("a decimal")) };
        let (digits, exponent) = split_digits_and_exponent(&format!("{:.20e}", number.abs()));
        let text = match (self.letter, self.precision.unwrap_or(6) as isize) {
            (_, 0) | (b'e', 1) => return Err(invalid_control_sequence()),
            (b'f', precision) => format_fixed_point(&digits, exponent, precision),
            (b'g', precision) if (0.1..10_000.0).contains(&number.abs()) && precision - 1 > exponent => {
                format_fixed_point(&digits, exponent, precision - 1 - exponent)
            }
            (_, precision) => format_scientific(&digits, exponent, precision.max(2) as usize),
        };
        Ok(if number.is_sign_negative() { format!("-{text}") } else { text })
    }
}

fn invalid_control_sequence() -> Fault {
    Fault::new("the format has an invalid control sequence")
}

/// Replaces a text that is longer than `width` by asterisks.
fn asterisks_if_too_long(text: Vec<u8>, width: Option<usize>) -> Vec<u8> {
    width.filter(|width| text.len() > *width).map_or(text, |width| vec![b'*'; width])
}

/// Splits a number such as `1.25e3` into its digits and its exponent.
fn split_digits_and_exponent(scientific: &str) -> (String, isize) {
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or_default();
    (mantissa.replace('.', ""), exponent.parse().unwrap_or(0))
}

/// Rounds to `count` digits, half up. A carry adds a digit in front.
fn round_digits(digits: &str, count: usize) -> String {
    match digits.as_bytes().get(count) {
        None => digits.to_owned() + &"0".repeat(count - digits.len()),
        Some(next) => format!("{:0count$}", digits[..count].parse().unwrap_or(0) + u128::from(*next >= b'5')),
    }
}

fn format_fixed_point(digits: &str, exponent: isize, decimals: isize) -> String {
    let digits = "0".repeat((-exponent).max(0) as usize) + digits;
    let mut text = round_digits(&digits, (exponent.max(0) + 1 + decimals) as usize);
    text.insert(text.len() - decimals as usize, '.');
    text
}

fn format_scientific(digits: &str, exponent: isize, count: usize) -> String {
    let text = round_digits(digits, count);
    format!("{}.{}e{:+}", &text[..1], &text[1..count], exponent + isize::from(text.len() > count))
}

/// The form of printable strings in a formatted Erlang term: quoted text, or a list of character codes.
#[derive(Clone, Copy, PartialEq)]
enum StringStyle {
    Quoted,
    Codes,
}

/// Returns a value in the syntax of Erlang, on one line.
fn format_erlang_term(value: &Value, strings: StringStyle) -> Vec<u8> {
    let mut out = Vec::new();
    write_term(value, strings, &mut out);
    out
}

fn write_term(value: &Value, strings: StringStyle, out: &mut Vec<u8>) {
    let quote = |codes: &mut dyn Iterator<Item = Option<u8>>| {
        codes.collect::<Option<Vec<u8>>>().filter(|it| strings == StringStyle::Quoted && !it.is_empty())
    };
    match value {
        Value::Float(number) => out.extend(format_shortest_float(*number).bytes()),
        Value::Text(text) => {
            let codes = text.iter().map(|byte| Value::Int((*byte).into()));
            match quote(&mut codes.clone().map(|code| code.as_printable_byte())) {
                Some(_) => write_list(b"<<>>", [&**text], out, write_string),
                None => write_list(b"<<>>", codes, out, |code, out| code.write_json(out)),
            }
        }
        Value::Array(items) => match quote(&mut items.iter().map(Value::as_printable_byte)) {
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

/// Formats a float in the shorter of two notations, such as `100.0` and `1.0e2`.
fn format_shortest_float(number: f64) -> String {
    let plain = if number.fract() == 0.0 { format!("{number}.0") } else { number.to_string() };
    let scientific = format!("{number:e}");
    let scientific = if scientific.contains('.') { scientific } else { scientific.replace('e', ".0e") };
    if plain.len() <= scientific.len() && number.abs() < (1_u64 << f64::MANTISSA_DIGITS) as f64 {
        plain
    } else {
        scientific
    }
}
