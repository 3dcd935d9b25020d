//! The functions of expressions, with their names and the numbers of their arguments.

use super::Node;
use crate::pattern::Pattern;

macro_rules! functions {
    ($($variant:ident $name:literal $arguments:expr;)*) => {
        /// A function of expressions.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Function {
            $($variant,)*
        }

        const FUNCTIONS: &[(Function, &str, std::ops::RangeInclusive<usize>)] =
            &[$((Function::$variant, $name, $arguments)),*];
    };
}

functions! {
    Iif "iif" 3..=3; Coalesce "coalesce" 1..=64; IsEmpty "is_empty" 1..=1; IsEmptyValue "is_empty_val" 1..=1; Not "not" 1..=1;
    Lower "lower" 1..=1; Upper "upper" 1..=1; Reverse "reverse" 1..=1; Length "strlen" 1..=1; Ascii "ascii" 1..=1;
    Trim "trim" 1..=2; TrimStart "ltrim" 1..=2; TrimEnd "rtrim" 1..=2; RemovePrefix "rm_prefix" 2..=2;
    Substring "substr" 2..=3; Find "find" 2..=3; Replace "replace" 3..=4; Pad "pad" 2..=4;
    Unescape "unescape" 1..=1; ToText "any_to_str" 1..=1; Format "sprintf_s" 2..=2;
    Split "split" 2..=3; Tokens "tokens" 2..=3; Nth "nth" 2..=2; Concat "concat" 1..=2; Join "join_to_string" 1..=2;
    RegexMatch "regex_match" 2..=2; RegexExtract "regex_extract" 2..=2; RegexReplace "regex_replace" 3..=3;
    ToHex "bin2hexstr" 1..=1; FromHex "hexstr2bin" 1..=1; NumberToHex "int2hexstr" 1..=1;
    ToBase64 "base64_encode" 1..=1; FromBase64 "base64_decode" 1..=1;
    Hash "hash" 2..=2; HashToRange "hash_to_range" 3..=3; MapToRange "map_to_range" 3..=3;
    RandomText "rand_str" 1..=1; RandomNumber "rand_int" 1..=1; Environment "getenv" 1..=1;
    TextOrder "str_comp" 2..=2; TextEqual "str_eq" 2..=2; TextUnequal "str_neq" 2..=2; TextBelow "str_lt" 2..=2;
    TextAtMost "str_lte" 2..=2; TextAbove "str_gt" 2..=2; TextAtLeast "str_gte" 2..=2;
    NumberOrder "num_comp" 2..=2; NumberEqual "num_eq" 2..=2; NumberUnequal "num_neq" 2..=2; NumberBelow "num_lt" 2..=2;
    NumberAtMost "num_lte" 2..=2; NumberAbove "num_gt" 2..=2; NumberAtLeast "num_gte" 2..=2;
}

impl Function {
    /// Checks a call, and compiles its regular expression. A client must not supply one, so it has to be a literal.
    pub(super) fn call(name: &str, mut arguments: Vec<Node>) -> Result<Node, String> {
        let known = FUNCTIONS.iter().find(|(_, known, _)| *known == name);
        let (function, _, counts) = known.ok_or_else(|| format!("there is no function {name}"))?;
        if !counts.contains(&arguments.len()) {
            return Err(format!("{name} does not take {} arguments", arguments.len()));
        }
        if name.starts_with("regex_") {
            let Node::Text(text) = &arguments[1] else {
                return Err(format!("the regular expression of {name} must be a text in quotes"));
            };
            arguments[1] = Node::Pattern(Pattern::new(text)?);
        }
        Ok(Node::Call(*function, arguments))
    }
}
