//! Commands and replies in RESP2. A batch needs no allocation for each of its commands or replies.

/// Commands for one round trip.
#[derive(Clone, Default)]
pub(super) struct Request {
    pub bytes: Vec<u8>,
    pub commands: usize,
}

impl Request {
    pub fn from_command(words: &[&str]) -> Request {
        let mut request = Request::default();
        request.add(words);
        request
    }

    pub fn add(&mut self, words: &[&str]) {
        self.add_bytes(words.iter().map(|word| word.as_bytes()));
    }

    pub fn add_bytes<'a>(&mut self, words: impl Iterator<Item = &'a [u8]> + Clone) {
        self.commands += 1;
        self.add_length(b'*', words.clone().count());
        for word in words {
            self.add_length(b'$', word.len());
            self.bytes.extend_from_slice(word);
            self.bytes.extend_from_slice(b"\r\n");
        }
    }

    fn add_length(&mut self, kind: u8, length: usize) {
        self.bytes.push(kind);
        self.bytes.extend_from_slice(itoa::Buffer::new().format(length).as_bytes());
        self.bytes.extend_from_slice(b"\r\n");
    }
}

/// A RESP2 token: a whole reply, or the header of an array reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Token<'a> {
    Status(&'a [u8]),
    Text(&'a [u8]),
    Integer(i64),
    Error(&'a [u8]),
    Nil,
    /// The header of an array. This many replies follow as its elements.
    Array(u32),
    Invalid,
}

/// A reply that is no error.
#[derive(Debug, PartialEq, Eq)]
pub enum Value {
    Nil,
    Integer(i64),
    Text(Vec<u8>),
    Status(Vec<u8>),
    Array(Vec<Value>),
    /// The status `OK`, or an array within an array.
    Other,
}

impl Value {
    fn from_token(token: Token<'_>) -> Value {
        match token {
            Token::Nil => Value::Nil,
            Token::Integer(number) => Value::Integer(number),
            Token::Text(text) => Value::Text(text.into()),
            Token::Status(text) if text != b"OK" => Value::Status(text.into()),
            _ => Value::Other,
        }
    }
}

/// An iterator over the tokens in the bytes from a server. It ends before an incomplete token.
pub(super) struct Replies<'a>(pub &'a [u8]);

impl<'a> Replies<'a> {
    /// Returns the first token of the next reply, and skips its elements.
    pub fn next_reply(&mut self) -> Option<Token<'a>> {
        let first = self.next()?;
        if let Token::Array(elements) = first {
            self.skip_replies(elements as usize)?;
        }
        Some(first)
    }

    /// Skips replies. Returns the number of replies and elements that have not arrived yet; `None`: the bytes are not RESP2.
    pub fn skip_replies(&mut self, mut missing: usize) -> Option<usize> {
        while missing > 0 {
            missing = match self.next() {
                None => break,
                Some(Token::Invalid) => return None,
                Some(Token::Array(elements)) => (missing - 1).checked_add(elements as usize)?,
                Some(_) => missing - 1,
            };
        }
        Some(missing)
    }

    pub fn next_value(&mut self) -> Value {
        match self.next() {
            Some(Token::Array(count)) => {
                Value::Array((0..count).map_while(|_| self.next_reply()).map(Value::from_token).collect())
            }
            token => token.map_or(Value::Other, Value::from_token),
        }
    }

    /// Returns the first error, also one within an array.
    pub fn first_error(mut self) -> Option<&'a [u8]> {
        self.find_map(|token| if let Token::Error(error) = token { Some(error) } else { None })
    }

    /// Takes the next token, and returns it if it is a text.
    pub fn next_text(&mut self) -> Option<&'a str> {
        if let Token::Text(text) = self.next()? { str::from_utf8(text).ok() } else { None }
    }
}

impl<'a> Iterator for Replies<'a> {
    type Item = Token<'a>;

    fn next(&mut self) -> Option<Token<'a>> {
        // Limit a length to 10 digits: an incomplete string's header is parsed again after each read, so zero padding would
        // cost time.
        let length = |digits: &[u8]| str::from_utf8(digits).ok()?.parse::<u32>().ok().filter(|_| digits.len() <= 10);
        let (line, mut rest) = self.0.split_at(self.0.iter().position(|byte| *byte == b'\n')? + 1);
        let token = match line.strip_suffix(b"\r\n").unwrap_or_default() {
            [b'+', text @ ..] => Token::Status(text),
            [b':', digits @ ..] => {
                str::from_utf8(digits).unwrap_or_default().parse().map_or(Token::Invalid, Token::Integer)
            }
            [b'-', text @ ..] => Token::Error(text),
            b"$-1" | b"*-1" => Token::Nil,
            [b'*', digits @ ..] => length(digits).map_or(Token::Invalid, Token::Array),
            [b'$', digits @ ..] => {
                let text = rest.split_off(..length(digits).map_or(0, |length| length as usize + 2))?;
                text.strip_suffix(b"\r\n").map_or(Token::Invalid, Token::Text)
            }
            _ => Token::Invalid,
        };
        self.0 = rest;
        Some(token)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_end_stays_within_its_argument() {
        assert_eq!(
            Request::from_command(&["SET", "", "a\r\nb"]).bytes,
            b"*3\r\n$3\r\nSET\r\n$0\r\n\r\n$4\r\na\r\nb\r\n"
        );
    }

    #[test]
    fn replies_may_arrive_in_any_two_pieces() {
        let bytes = b"+OK\r\n*3\r\n$4\r\n-\r\n-\r\n*1\r\n:1\r\n$-1\r\n-ERR no\r\n";
        for cut in 0..bytes.len() {
            let mut first = Replies(&bytes[..cut]);
            let missing = first.skip_replies(3).unwrap();
            let mut second = Replies(&bytes[cut - first.0.len()..]);
            assert_eq!((missing > 0, second.skip_replies(missing), second.0.len()), (true, Some(0), 0));
        }
        let mut replies = Replies(bytes);
        let expected = [Token::Status(b"OK"), Token::Array(3), Token::Error(b"ERR no")];
        assert_eq!(expected.map(|_| replies.next_reply().unwrap()), expected);
    }

    #[test]
    fn a_value_keeps_numbers_and_statuses_apart_from_strings() {
        let mut replies = Replies(b"*6\r\n:-1\r\n$1\r\n1\r\n+1\r\n+OK\r\n*1\r\n:2\r\n$-1\r\n:3\r\n");
        let (text, status) = (Value::Text(b"1".into()), Value::Status(b"1".into()));
        let elements = vec![Value::Integer(-1), text, status, Value::Other, Value::Other, Value::Nil];
        assert_eq!([replies.next_value(), replies.next_value()], [Value::Array(elements), Value::Integer(3)]);
    }

    #[test]
    fn another_protocol_is_noticed() {
        for text in ["HTTP/1.1 400\r\n", "\n", "$x\r\n", ":x\r\n", "$1\r\nabc", "*99999999999\r\n"] {
            assert_eq!(Replies(text.as_bytes()).skip_replies(1), None, "{text}");
        }
    }
}
