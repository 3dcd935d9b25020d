//! The functions of expressions whose arguments are all evaluated first. The parser has checked the number of arguments.

use std::cmp::Ordering;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use config::Pattern;
use config::expression::Function;
use sha2::Digest;

use super::Failure::{self, BadArgument};
use super::{VALUE_BYTES_MAX, Value};

/// The prefix of the environment variables that `getenv` may read. Others may hold secrets.
const VARIABLE_PREFIX: &str = "EMQXVAR_";

type Outcome<T = Value> = Result<T, Failure>;

pub(super) fn call(function: Function, arguments: &[Value]) -> Outcome {
    use Function as F;
    let text = |at: usize| arguments[at].to_text();
    let text_or = |at: usize, default: &str| arguments.get(at).map_or_else(|| Ok(default.to_owned()), Value::to_text);
    Ok(match (function, arguments) {
        (F::IsEmptyValue, [value]) => Value::Boolean(value.is_empty()),
        (F::Not, _) => Value::Boolean(!text(0)?.parse::<bool>().map_err(|_| BadArgument)?),
        (F::Lower, _) => text(0)?.to_lowercase().into(),
        (F::Upper, _) => text(0)?.to_uppercase().into(),
        (F::Reverse, _) => text(0)?.chars().rev().collect::<String>().into(),
        (F::Length, _) => Value::Integer(text(0)?.chars().count() as i64),
        (F::Ascii, [value]) => Value::Integer((*value.to_bytes()?.first().ok_or(BadArgument)?).into()),
        (F::Trim | F::TrimStart | F::TrimEnd, _) => trim(function, &text(0)?, &text_or(1, " \t\r\n")?).into(),
        (F::RemovePrefix, _) => text(0)?.strip_prefix(&text(1)?).map_or_else(|| arguments[0].clone(), Value::from),
        (F::Substring, [_, start, more @ ..]) => {
            let length = more.first().map_or(Ok(usize::MAX), Value::to_count)?;
            text(0)?.chars().skip(start.to_count()?).take(length).collect::<String>().into()
        }
        (F::Find, _) => {
            let (text, wanted) = (text(0)?, text(1)?);
            let at = if text_or(2, "")? == "trailing" { text.rfind(&wanted) } else { text.find(&wanted) };
            at.map_or("", |at| &text[at..]).into()
        }
        (F::Replace, _) => join(&split(&text(0)?, &text(1)?, &text_or(3, "all")?)?, &text(2)?)?,
        (F::Pad, [_, length, ..]) => pad(&text(0)?, length.to_count()?, &text_or(2, "trailing")?, &text_or(3, " ")?)?,
        (F::Unescape, _) => unescape(&text(0)?).ok_or(BadArgument)?.into(),
        (F::ToText, [value]) => Value::Text(value.to_bytes()?),
        (F::Format, [_, Value::List(values)]) => format(&text(0)?, values)?,
        (F::Split, _) => {
            let mode = text_or(2, "all")?;
            let mut parts = split(&text(0)?, &text(1)?, mode.trim_end_matches("_notrim"))?;
            parts.retain(|part| mode.ends_with("notrim") || !part.is_empty());
            Value::List(parts)
        }
        (F::Tokens, _) => {
            let separators = text(1)? + if arguments.len() > 2 { "\r\n" } else { "" };
            let whole = text(0)?;
            let parts = whole.split(|letter| separators.contains(letter)).filter(|part| !part.is_empty());
            Value::List(parts.map(Value::from).collect())
        }
        (F::Nth, [position, Value::List(values)]) => {
            values.get(position.to_count()?.checked_sub(1).ok_or(BadArgument)?).cloned().unwrap_or_else(|| "".into())
        }
        (F::Concat, [Value::List(values)]) => join(values, "")?,
        (F::Concat, [_, _]) => join(arguments, "")?,
        (F::Join, [Value::List(values)]) => join(values, ", ")?,
        (F::Join, [_, Value::List(values)]) => join(values, &text(0)?)?,
        (F::ToHex, [value]) => hex::encode_upper(&*value.to_bytes()?).into(),
        (F::FromHex, [value]) => Value::Text(hex::decode(&*value.to_bytes()?).map_err(|_| BadArgument)?),
        (F::NumberToHex, [number]) => format!("{:X}", number.to_count()?).into(),
        (F::ToBase64, [value]) => STANDARD.encode(value.to_bytes()?).into(),
        (F::FromBase64, [value]) => Value::Text(STANDARD.decode(value.to_bytes()?).map_err(|_| BadArgument)?),
        (F::Hash, [_, value]) => hex::encode(hash(&text(0)?, &value.to_bytes()?)?).into(),
        (F::HashToRange, [Value::Text(bytes), min, max]) if !bytes.is_empty() => {
            to_range(&hash("sha256", bytes)?, min, max)?
        }
        (F::MapToRange, [Value::Text(bytes), min, max]) if !bytes.is_empty() => to_range(bytes, min, max)?,
        (F::MapToRange, [number, min, max]) => to_range(&number.to_count()?.to_be_bytes(), min, max)?,
        (F::RandomText, [length]) => random_text(length.to_count()?)?,
        (F::RandomNumber, [max]) => to_range(&platform::random::bytes::<16>(), &Value::Integer(1), max)?,
        (F::Environment, _) => std::env::var(format!("{VARIABLE_PREFIX}{}", text(0)?)).unwrap_or_default().into(),
        (_, [a, b]) => compare(function, a, b)?,
        _ => return Err(BadArgument),
    })
}

/// Runs a function for regular expressions.
pub(super) fn search(function: Function, text: &str, pattern: &Pattern, more: &[Value]) -> Outcome {
    let (regex, bytes, is_match) = (pattern.regex(), text.as_bytes(), pattern.is_match(text));
    match (function, more) {
        (Function::RegexExtract, _) => {
            let groups = regex.captures(bytes).filter(|_| is_match);
            let groups = groups.iter().flat_map(|groups| groups.iter().skip(1));
            Ok(Value::List(groups.map(|it| Value::Text(it.map_or(&[][..], |it| it.as_bytes()).to_vec())).collect()))
        }
        (Function::RegexReplace, [replacement]) => {
            let (replacement, mut out, mut end) = (convert_replacement(&replacement.to_text()?), Vec::new(), 0);
            let references = replacement.matches('$').count();
            for groups in regex.captures_iter(bytes).take_while(|_| is_match) {
                let whole = groups.get(0).map_or(end..end, |whole| whole.range());
                check_size(out.len() + references * whole.len())?;
                out.extend_from_slice(&bytes[end..whole.start]);
                groups.expand(replacement.as_bytes(), &mut out);
                end = whole.end;
            }
            out.extend_from_slice(&bytes[end..]);
            Ok(Value::Text(out))
        }
        _ => Ok(Value::Boolean(is_match)),
    }
}

/// Converts `&`, `\1` and `\g{1}` in a replacement to the `${1}` of the library.
fn convert_replacement(text: &str) -> String {
    let (mut out, mut letters) = (String::new(), text.chars().peekable());
    while let Some(letter) = letters.next() {
        let is_escape = letter == '\\';
        if is_escape && letters.peek().is_some_and(|next| *next == 'g' || next.is_ascii_digit()) {
            let has_brace = letters.next_if_eq(&'g').is_some() && letters.next_if_eq(&'{').is_some();
            let number: String = std::iter::from_fn(|| letters.next_if(char::is_ascii_digit)).collect();
            letters.next_if(|next| has_brace && *next == '}');
            out += &format!("${{{number}}}");
            continue;
        }
        match if is_escape { letters.next().unwrap_or(letter) } else { letter } {
            '&' if !is_escape => out += "${0}",
            '$' => out += "$$",
            other => out.push(other),
        }
    }
    out
}

fn compare(function: Function, a: &Value, b: &Value) -> Outcome {
    use Function as F;
    let (of_texts, of_numbers) =
        (|| Ok(a.to_bytes()?.cmp(&b.to_bytes()?)), || Ok(a.to_integer()?.cmp(&b.to_integer()?)));
    let test = |order: Outcome<Ordering>, is_met: fn(Ordering) -> bool| order.map(|it| Value::Boolean(is_met(it)));
    let word = |order: Outcome<Ordering>| order.map(|it| Value::from(["lt", "eq", "gt"][(it as i8 + 1) as usize]));
    match function {
        F::TextOrder => word(of_texts()),
        F::TextEqual => test(of_texts(), Ordering::is_eq),
        F::TextUnequal => test(of_texts(), Ordering::is_ne),
        F::TextBelow => test(of_texts(), Ordering::is_lt),
        F::TextAtMost => test(of_texts(), Ordering::is_le),
        F::TextAbove => test(of_texts(), Ordering::is_gt),
        F::TextAtLeast => test(of_texts(), Ordering::is_ge),
        F::NumberOrder => word(of_numbers()),
        F::NumberEqual => test(of_numbers(), Ordering::is_eq),
        F::NumberUnequal => test(of_numbers(), Ordering::is_ne),
        F::NumberBelow => test(of_numbers(), Ordering::is_lt),
        F::NumberAtMost => test(of_numbers(), Ordering::is_le),
        F::NumberAbove => test(of_numbers(), Ordering::is_gt),
        F::NumberAtLeast => test(of_numbers(), Ordering::is_ge),
        _ => Err(BadArgument),
    }
}

/// Fails before a value of this size is built, if it is too large.
fn check_size(bytes: usize) -> Outcome<()> {
    if bytes <= VALUE_BYTES_MAX { Ok(()) } else { Err(Failure::TooLarge) }
}

fn trim<'a>(function: Function, mut text: &'a str, letters: &str) -> &'a str {
    if function != Function::TrimEnd {
        text = text.trim_start_matches(|letter| letters.contains(letter));
    }
    if function != Function::TrimStart {
        text = text.trim_end_matches(|letter| letters.contains(letter));
    }
    text
}

/// Splits a text at each separator, or only at the `leading` or `trailing` one.
fn split(text: &str, separator: &str, place: &str) -> Outcome<Vec<Value>> {
    let halves = match place {
        _ if separator.is_empty() => None,
        "leading" => text.split_once(separator),
        "trailing" => text.rsplit_once(separator),
        "all" | "notrim" => return Ok(text.split(separator).map(Value::from).collect()),
        _ => return Err(BadArgument),
    };
    Ok(halves.map_or_else(|| vec![text.into()], |(first, second)| vec![first.into(), second.into()]))
}

fn join(values: &[Value], separator: &str) -> Outcome {
    check_size(values.len().saturating_sub(1) * separator.len())?;
    let texts = values.iter().map(Value::to_bytes).collect::<Outcome<Vec<_>>>()?;
    Ok(Value::Text(texts.join(separator.as_bytes())))
}

fn pad(text: &str, length: usize, side: &str, filler: &str) -> Outcome {
    let missing = length.saturating_sub(text.chars().count());
    check_size(missing.saturating_mul(filler.len()))?;
    let before = match side {
        "leading" => missing,
        "both" => missing / 2,
        "trailing" => 0,
        _ => return Err(BadArgument),
    };
    Ok([&filler.repeat(before), text, &filler.repeat(missing - before)].concat().into())
}

/// Fills the values into `~s`, `~ts`, `~p`, `~w` and `~b` of a format.
fn format(format: &str, values: &[Value]) -> Outcome {
    let (mut out, mut letters, mut values) = (String::new(), format.chars(), values.iter());
    while let Some(letter) = letters.next() {
        match if letter == '~' { letters.find(|next| *next != 't') } else { None } {
            None | Some('~') => out.push(letter),
            Some('s' | 'p' | 'w' | 'b' | 'B') => out += &values.next().ok_or(BadArgument)?.to_text()?,
            Some(_) => return Err(BadArgument),
        }
    }
    Ok(out.into())
}

/// Resolves the escape sequences of C.
fn unescape(text: &str) -> Option<String> {
    let (mut out, mut letters) = (String::new(), text.chars().peekable());
    while let Some(letter) = letters.next() {
        out.push(match letter {
            '\\' => match letters.next()? {
                'x' => {
                    let digits: String = std::iter::from_fn(|| letters.next_if(char::is_ascii_hexdigit)).collect();
                    char::from_u32(u32::from_str_radix(&digits, 16).ok()?)?
                }
                same @ ('\\' | '\'' | '"' | '?') => same,
                // These letters stand for the codes 7 to 13.
                control => char::from(7 + "abtnvfr".find(control)? as u8),
            },
            _ => letter,
        });
    }
    Some(out)
}

fn hash(algorithm: &str, bytes: &[u8]) -> Outcome<Vec<u8>> {
    Ok(match algorithm {
        "md4" => md4::Md4::digest(bytes).to_vec(),
        "md5" => md5::Md5::digest(bytes).to_vec(),
        "sha" | "sha1" => sha1::Sha1::digest(bytes).to_vec(),
        "sha224" => sha2::Sha224::digest(bytes).to_vec(),
        "sha256" => sha2::Sha256::digest(bytes).to_vec(),
        "sha384" => sha2::Sha384::digest(bytes).to_vec(),
        "sha512" => sha2::Sha512::digest(bytes).to_vec(),
        "ripemd160" => ripemd::Ripemd160::digest(bytes).to_vec(),
        _ => return Err(BadArgument),
    })
}

/// Maps a big-endian number of any length into a range, by its remainder.
fn to_range(number: &[u8], min: &Value, max: &Value) -> Outcome {
    let (min, max) = (i128::from(min.to_integer()?), i128::from(max.to_integer()?));
    if min > max {
        return Err(BadArgument);
    }
    let remainder = number.iter().fold(0, |so_far, byte| (so_far * 256 + i128::from(*byte)) % (max - min + 1));
    Ok(Value::Integer((min + remainder) as i64))
}

fn random_text(length: usize) -> Outcome {
    const LETTERS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
    check_size(length)?;
    let random = std::iter::repeat_with(platform::random::bytes::<64>).flatten();
    Ok(Value::Text(random.take(length).map(|byte| LETTERS[usize::from(byte) % LETTERS.len()]).collect()))
}
