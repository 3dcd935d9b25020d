//! The template of a Redis command.

use rules::{Escape, Template, Value};

use crate::component::{Encoder, ResultOrigin};
use crate::form::Params;
use crate::sinks::data::{Format, PartWriter};

/// The Redis commands that an action must not run, grouped by the reason.
const REFUSED: [(&str, &str); 3] = [
    ("may block", "BLMOVE BLMPOP BLPOP BRPOP BRPOPLPUSH BZMPOP BZPOPMAX BZPOPMIN WAIT WAITAOF XREAD XREADGROUP"),
    (
        "changes the connection",
        "ASKING AUTH CLIENT DISCARD EXEC HELLO MONITOR MULTI POST PSUBSCRIBE PSYNC PUNSUBSCRIBE QUIT READONLY READWRITE REPLCONF \
         RESET SELECT SSUBSCRIBE SUBSCRIBE SUNSUBSCRIBE SYNC UNSUBSCRIBE UNWATCH WATCH",
    ),
    (
        "administers the server",
        "ACL BGREWRITEAOF BGSAVE CLUSTER CONFIG DEBUG FAILOVER FLUSHALL FLUSHDB FUNCTION MIGRATE MODULE REPLICAOF SAVE SCRIPT \
         SENTINEL SHUTDOWN SLAVEOF SWAPDB",
    ),
];

pub(super) struct Command {
    /// The name of the command, in upper case.
    name: String,
    arguments: Vec<Template>,
}

impl Command {
    pub fn new(params: &Params) -> Result<Command, String> {
        let mut words = params.text("cmd").split_ascii_whitespace();
        let name = words.next().ok_or("the command is empty")?.to_ascii_uppercase();
        if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte)) {
            return Err("the first word must be the name of a command, without a placeholder".into());
        }
        if let Some((reason, _)) = REFUSED.iter().find(|(_, names)| names.split(' ').any(|it| it == name)) {
            return Err(format!("{name} {reason}, so an action cannot run it"));
        }
        let runs_code = name.starts_with("EVAL") || name.starts_with("FCALL");
        if runs_code && words.clone().take(2).any(|word| word.contains("${")) {
            return Err(format!("the script of {name} and its number of keys cannot have a placeholder"));
        }
        // Only an argument with quotes is treated as JSON. Without quotes, braces are a Redis hash tag.
        let template =
            |word: &str| params.template(word, if word.contains('"') { Escape::Body } else { Escape::Plain });
        Ok(Command { name, arguments: words.map(template).collect::<Result<_, _>>()? })
    }
}

impl Encoder for Command {
    fn encode(&self, result: &Value<'_>, _: &ResultOrigin<'_>, out: &mut Vec<u8>) -> Result<(), String> {
        let mut data = PartWriter::new(Format::Redis, out);
        data.write_part(self.name.as_bytes());
        self.arguments.iter().try_for_each(|argument| data.write_part_with(|out| argument.render(result, out)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sinks::data::PartReader;

    fn compile(text: &str) -> Result<Command, String> {
        Command::new(&Params([("cmd".to_owned(), text.into())].into_iter().collect()))
    }

    #[test]
    fn a_missing_value_is_null_in_json_and_an_error_elsewhere() {
        let encode = |text| {
            let (result, mut data) = (Value::object([("a", Value::Missing)]), Vec::new());
            compile(text)?.encode(&result, &ResultOrigin::default(), &mut data).map(|()| data)
        };
        assert!(encode(r#"SET k {"a":"${a}"}"#).unwrap().ends_with(br#"{"a":null}"#));
        assert!(encode("SET k ${a}").unwrap_err().contains("${a} has no value"));
    }

    #[test]
    fn a_value_stays_within_its_argument() {
        let command = compile("hset {${a}:${a}}\n ${empty}  {\"a\":\"${a}\"}").unwrap();
        let (result, mut data) = (Value::object([("a", "x \"\n".into()), ("empty", "".into())]), Vec::new());
        command.encode(&result, &ResultOrigin::default(), &mut data).unwrap();
        let words = Vec::from_iter(PartReader::new(Format::Redis, &data).unwrap().map(String::from_utf8_lossy));
        assert_eq!(words, ["HSET", "{x \"\n:x \"\n}", "", r#"{"a":"x \"\n"}"#]);
    }

    #[test]
    fn commands_that_endanger_the_connection_or_the_server_are_refused() {
        for (text, error) in [
            (" ", "is empty"),
            ("${payload} k", "the first word"),
            ("blpop k 0", "BLPOP may block"),
            ("Reset", "changes the connection"),
            ("CONFIG SET ${a} ${b}", "administers"),
            ("EVAL return(${a}) 0", "the script"),
            ("FCALL store ${n} k", "number of keys"),
        ] {
            assert!(compile(text).err().unwrap().contains(error), "{text}");
        }
        assert!(compile("FCALL store 1 ${k}").and(compile("TS.ADD ${k} * 1")).is_ok());
    }
}
