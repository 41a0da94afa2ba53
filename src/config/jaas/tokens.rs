//! The words of JAAS entries and files, by the rules of Java's `StreamTokenizer`.

pub(super) enum Token {
    /// A word, or a text in double quotes.
    Text(String),
    /// A text in single quotes.
    Single(String),
    /// A number, which has no text.
    Number,
    /// Any other character.
    Sign(char),
}

impl Token {
    pub(super) fn text(self) -> Option<String> {
        match self {
            Self::Text(text) | Self::Single(text) => Some(text),
            Self::Number | Self::Sign(_) => None,
        }
    }
}

/// `StreamTokenizer` with its default syntax, both kinds of comments, and `-`, `_`, `$` in words.
pub(super) struct Tokens {
    text: Vec<char>,
    /// The number of characters that have been read.
    pub(super) at: usize,
    /// Whether the text is a JAAS file, in which `*` is a part of words too.
    is_file: bool,
}

impl Tokens {
    pub(super) fn new(text: &str, is_file: bool) -> Self {
        Self {
            text: text.chars().collect(),
            at: 0,
            is_file,
        }
    }

    /// The line of the last token, from 1.
    pub(super) fn line(&self) -> usize {
        let read = self.text[..self.at].iter();
        1 + read.filter(|letter| **letter == '\n').count()
    }

    fn is_word(&self, letter: char) -> bool {
        letter.is_ascii_alphanumeric()
            || matches!(letter, '-' | '_' | '$' | '.' | '\u{a0}'..)
            || (self.is_file && letter == '*')
    }

    fn peek(&self) -> Option<char> {
        self.text.get(self.at).copied()
    }

    fn read(&mut self) -> Option<char> {
        let next = self.peek();
        self.at += usize::from(next.is_some());
        next
    }

    pub(super) fn next(&mut self) -> Option<Token> {
        loop {
            let first = self.peek()?;
            match first {
                '\0'..=' ' => self.at += 1,
                '/' => self.skip_comment(),
                '0'..='9' | '.' | '-' => return Some(self.read_number()),
                '"' => return Some(Token::Text(self.read_quoted(first))),
                '\'' => return Some(Token::Single(self.read_quoted(first))),
                _ if self.is_word(first) => {
                    let rest = &self.text[self.at..];
                    let end = rest.iter().position(|letter| !self.is_word(*letter));
                    let word = &rest[..end.unwrap_or(rest.len())];
                    self.at += word.len();
                    return Some(Token::Text(word.iter().collect()));
                }
                _ => {
                    self.at += 1;
                    return Some(Token::Sign(first));
                }
            }
        }
    }

    /// Reads a number; a `-` without one is a sign.
    fn read_number(&mut self) -> Token {
        let is_numeric = |letter: char| letter == '.' || letter.is_ascii_digit();
        if self.peek() == Some('-') {
            self.at += 1;
            if !self.peek().is_some_and(is_numeric) {
                return Token::Sign('-');
            }
        }

        // A second dot begins the next token.
        let mut dots = 0;
        while let Some(next) = self.peek() {
            dots += usize::from(next == '.');
            if dots > 1 || !is_numeric(next) {
                break;
            }
            self.at += 1;
        }
        Token::Number
    }

    /// Reads from an opening quote up to the closing one, or to the end of the line.
    fn read_quoted(&mut self, quote: char) -> String {
        self.at += 1;

        let mut text = String::new();
        while let Some(next) = self.peek() {
            if matches!(next, '\n' | '\r') {
                break;
            }
            self.at += 1;
            match next {
                '\\' => text.extend(self.read_escape()),
                _ if next == quote => break,
                _ => text.push(next),
            }
        }
        text
    }

    /// Reads what follows a backslash in a quoted text.
    fn read_escape(&mut self) -> Option<char> {
        let first = self.read()?;
        let Some(mut code) = first.to_digit(8) else {
            return Some(match first {
                'a' => '\u{7}',
                'b' => '\u{8}',
                'f' => '\u{c}',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'v' => '\u{b}',
                other => other,
            });
        };

        // An octal escape has up to three digits, and is at most \377.
        let further_digits = if first <= '3' { 2 } else { 1 };
        for _ in 0..further_digits {
            let Some(digit) = self.peek().and_then(|next| next.to_digit(8)) else {
                break;
            };
            self.at += 1;
            code = code * 8 + digit;
        }
        char::from_u32(code)
    }

    /// Skips `/* ... */`, or else the rest of the line: a single `/` starts a comment too.
    fn skip_comment(&mut self) {
        self.at += 1;
        if self.read() == Some('*') {
            let mut last = None;
            while let Some(next) = self.read() {
                if next == '/' && last == Some('*') {
                    return;
                }
                last = Some(next);
            }
        } else {
            while self.peek().is_some_and(|next| !matches!(next, '\n' | '\r')) {
                self.at += 1;
            }
        }
    }
}
