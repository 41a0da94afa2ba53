//! A syntax check for Java's regular expressions, with which a client metrics subscription selects
//! its clients.
//!
//! The controller never runs these patterns, so it only reads each once, without recursion. Some
//! checks would need Java's Unicode tables or its regex engine, and are skipped: the names in
//! `\p{...}` and `\N{...}`, the length of a look-behind, and everything after the flag `x`.

use std::collections::BTreeSet;

/// Whether Java can compile the pattern.
pub(super) fn is_valid(pattern: &str) -> bool {
    let mut reader = Reader {
        rest: &expand_quoted_sections(pattern),
        group_names: BTreeSet::new(),
    };
    reader.read_pattern().is_some()
}

/// Replaces each `\Q...\E` by single escapes, as Java does before it parses a pattern.
fn expand_quoted_sections(pattern: &str) -> String {
    let mut unquoted_pattern = String::with_capacity(pattern.len());
    let mut rest = pattern;
    while let Some((before, after_backslash)) = rest.split_once('\\') {
        unquoted_pattern.push_str(before);
        let Some(after_quote_start) = after_backslash.strip_prefix('Q') else {
            let mut letters = after_backslash.chars();
            unquoted_pattern.push('\\');
            unquoted_pattern.extend(letters.next());
            rest = letters.as_str();
            continue;
        };

        let (literal, after_quote) = after_quote_start
            .split_once("\\E")
            .unwrap_or((after_quote_start, ""));
        for letter in literal.chars() {
            if letter.is_ascii() && !letter.is_ascii_alphanumeric() {
                unquoted_pattern.push('\\');
            }
            unquoted_pattern.push(letter);
        }
        rest = after_quote;
    }
    unquoted_pattern + rest
}

/// What an escape sequence stands for.
enum Escape {
    Character(u32),
    /// A predefined character class, such as `\d`.
    Class,
    /// A boundary such as `\b`, or a backreference. Neither is allowed in a character class.
    BoundaryOrBackreference,
}

/// What a `(` begins.
enum Opening {
    Group,
    /// Flags without a group, as in `(?i)`.
    Flags,
    /// The flag `x` (COMMENTS), after which whitespace and `#` comments are ignored.
    CommentsFlag,
}

/// A cursor in a pattern. Each `read_*` method returns `None` at a syntax error.
struct Reader<'a> {
    rest: &'a str,
    group_names: BTreeSet<&'a str>,
}

impl<'a> Reader<'a> {
    fn next(&mut self) -> Option<char> {
        let mut letters = self.rest.chars();
        let first = letters.next()?;
        self.rest = letters.as_str();
        Some(first)
    }

    /// Skips `prefix` if the unread text begins with it, and returns whether it did.
    fn skip(&mut self, prefix: &str) -> bool {
        let rest = self.rest.strip_prefix(prefix);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }

    fn read_while(&mut self, is_wanted: impl Fn(char) -> bool) -> &'a str {
        let end = self.rest.find(|letter| !is_wanted(letter));
        let (matched_text, rest) = self.rest.split_at(end.unwrap_or(self.rest.len()));
        self.rest = rest;
        matched_text
    }

    /// Reads the text before `end`, and skips `end`.
    fn read_until(&mut self, end: char) -> Option<&'a str> {
        let (text, rest) = self.rest.split_once(end)?;
        self.rest = rest;
        Some(text)
    }

    fn read_pattern(&mut self) -> Option<()> {
        let mut open_group_count = 0_usize;
        while !self.rest.is_empty() {
            // Java accepts a `{n}` quantifier with nothing to repeat, as in `{2}` or `a*{2}`.
            if self.rest.starts_with('{') {
                self.read_quantifier()?;
                continue;
            }

            match self.next()? {
                '*' | '+' | '?' => return None,
                '|' => continue,
                '(' => {
                    match self.read_opening()? {
                        Opening::Group => open_group_count += 1,
                        Opening::Flags => {}
                        Opening::CommentsFlag => return Some(()),
                    }
                    continue;
                }
                ')' => open_group_count = open_group_count.checked_sub(1)?,
                '[' => self.read_class()?,
                '\\' => {
                    self.read_escape()?;
                }
                _ => {}
            }
            self.read_quantifier()?;
        }
        (open_group_count == 0).then_some(())
    }

    /// Reads a quantifier, if one follows.
    fn read_quantifier(&mut self) -> Option<()> {
        if self.skip("{") {
            let parse_count = |digits: &str| {
                let is_number = digits.bytes().all(|byte| byte.is_ascii_digit());
                if !is_number {
                    return None;
                }
                digits.parse::<i32>().ok()
            };
            let bounds = self.read_until('}')?;
            let (min_text, max_text) = bounds.split_once(',').unwrap_or((bounds, ""));
            let min_count = parse_count(min_text)?;
            if !max_text.is_empty() && parse_count(max_text)? < min_count {
                return None;
            }
        } else if !(self.skip("*") || self.skip("+") || self.skip("?")) {
            return Some(());
        }

        // The quantifier can be reluctant or possessive.
        let _ = self.skip("?") || self.skip("+");
        Some(())
    }

    /// Reads what follows a `(`, up to the content of the group.
    fn read_opening(&mut self) -> Option<Opening> {
        if !self.skip("?") {
            return Some(Opening::Group);
        }
        let lookaround_and_atomic_marks = ["=", "!", ">", "<=", "<!"];
        if lookaround_and_atomic_marks
            .into_iter()
            .any(|mark| self.skip(mark))
        {
            return Some(Opening::Group);
        }
        if self.skip("<") {
            let name = self.read_group_name()?;
            return self.group_names.insert(name).then_some(Opening::Group);
        }

        let is_flag = |letter| "cdimsuUx".contains(letter);
        let enabled_flags = self.read_while(is_flag);
        if self.skip("-") {
            self.read_while(is_flag);
        }
        if enabled_flags.contains('x') {
            return Some(Opening::CommentsFlag);
        }
        match self.next()? {
            ')' => Some(Opening::Flags),
            ':' => Some(Opening::Group),
            _ => None,
        }
    }

    fn read_group_name(&mut self) -> Option<&'a str> {
        let name = self.read_until('>')?;
        let is_valid = name.starts_with(|first: char| first.is_ascii_alphabetic())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric());
        is_valid.then_some(name)
    }

    /// Reads a character class after its `[`, including nested classes.
    fn read_class(&mut self) -> Option<()> {
        let mut open_class_count = 1_usize;
        // As the first member of a class, `]` stands for itself.
        let mut is_class_empty = true;
        self.skip("^");

        while open_class_count > 0 {
            if self.skip("[") {
                self.skip("^");
                open_class_count += 1;
                is_class_empty = true;
                continue;
            }
            if !is_class_empty && self.skip("]") {
                open_class_count -= 1;
            } else if !self.skip("&&") {
                self.read_member_or_range()?;
            }
            is_class_empty = false;
        }
        Some(())
    }

    fn read_member_or_range(&mut self) -> Option<()> {
        // Only a single character can begin a range, so the `-` of `[\w-.]` stands for itself.
        let Escape::Character(range_start) = self.read_member()? else {
            return Some(());
        };
        if self.rest.starts_with("-]") || self.rest.starts_with("-[") || !self.skip("-") {
            return Some(());
        }
        match self.read_member()? {
            Escape::Character(range_end) if range_start <= range_end => Some(()),
            _ => None,
        }
    }

    fn read_member(&mut self) -> Option<Escape> {
        match self.next()? {
            '\\' => match self.read_escape()? {
                Escape::BoundaryOrBackreference => None,
                member => Some(member),
            },
            letter => Some(Escape::Character(letter.into())),
        }
    }

    /// Reads what follows a `\`.
    fn read_escape(&mut self) -> Option<Escape> {
        let code_point = match self.next()? {
            'd' | 'D' | 'h' | 'H' | 's' | 'S' | 'v' | 'V' | 'w' | 'W' => {
                return Some(Escape::Class);
            }
            'p' | 'P' | 'N' => {
                if self.next()? == '{' && self.read_until('}')?.is_empty() {
                    return None;
                }
                return Some(Escape::Class);
            }
            '1'..='9' | 'A' | 'B' | 'G' | 'R' | 'X' | 'Z' | 'z' => {
                return Some(Escape::BoundaryOrBackreference);
            }
            'b' => {
                self.skip("{g}");
                return Some(Escape::BoundaryOrBackreference);
            }
            'k' if self.skip("<") => {
                let name = self.read_group_name()?;
                return self
                    .group_names
                    .contains(name)
                    .then_some(Escape::BoundaryOrBackreference);
            }
            '0' => self.read_octal()?,
            'x' if self.skip("{") => {
                let code_point = parse_hexadecimal(self.read_until('}')?)?;
                (code_point <= char::MAX.into()).then_some(code_point)?
            }
            'x' => self.read_hexadecimal(2)?,
            'u' => self.read_hexadecimal(4)?,
            'c' => u32::from(self.next()?) ^ 0x40,
            'a' => 0x07,
            'e' => 0x1b,
            'f' => 0x0c,
            'n' => '\n'.into(),
            'r' => '\r'.into(),
            't' => '\t'.into(),
            letter if letter.is_ascii_alphabetic() => return None,
            letter => letter.into(),
        };
        Some(Escape::Character(code_point))
    }

    /// Reads one to three octal digits, as long as their value fits into a byte.
    fn read_octal(&mut self) -> Option<u32> {
        let mut code = self.next()?.to_digit(8)?;
        for _ in 0..2 {
            match self.rest.chars().next().and_then(|next| next.to_digit(8)) {
                Some(digit) if code * 8 + digit <= u8::MAX.into() => code = code * 8 + digit,
                _ => break,
            }
            self.next();
        }
        Some(code)
    }

    fn read_hexadecimal(&mut self, length: usize) -> Option<u32> {
        let (digits, rest) = self.rest.split_at_checked(length)?;
        self.rest = rest;
        parse_hexadecimal(digits)
    }
}

fn parse_hexadecimal(digits: &str) -> Option<u32> {
    if !digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    u32::from_str_radix(digits, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::is_valid;

    #[test]
    fn patterns_get_the_verdicts_that_java_has_recorded() {
        let recorded = include_str!("../../../../fixtures/4.4.0/config/patterns.tsv");
        let rows = Vec::from_iter(recorded.lines().filter_map(|line| line.split_once('\t')));
        assert!(rows.len() > 1_000);

        let differing = rows
            .iter()
            .filter(|(verdict, pattern)| is_valid(pattern) != (*verdict == "accept"));
        assert_eq!(Vec::from_iter(differing), Vec::<&(&str, &str)>::new());
    }
}
