//! Java's regular expressions, compiled with the crate `regex`. Syntax with a different meaning is
//! translated; syntax that `regex` lacks is an error.

mod replacement;

use std::fmt::Write as _;

use regex::Regex;
use regex_syntax::ast::parse::Parser;
use regex_syntax::ast::{
    AssertionKind, Ast, ClassBracketed, ClassPerl, ClassPerlKind, ClassSet, ClassSetBinaryOpKind,
    ClassSetItem, ClassUnicode, ClassUnicodeKind, Flag, Flags, FlagsItemKind, Group, GroupKind,
    Repetition, RepetitionKind, RepetitionRange,
};

pub use self::replacement::Replacement;

/// Why a pattern is invalid, or uses syntax of Java that `regex` lacks.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SyntaxError {
    #[error("{0}")]
    Parse(regex_syntax::ast::ErrorKind),
    #[error("it needs too much memory or is not supported")]
    Compile,
    #[error("it has a flag other than i, m, s, x")]
    UnsupportedFlag,
    #[error("it has a word boundary other than \\b and \\B")]
    UnsupportedWordBoundary,
    #[error("possessive quantifiers are not supported")]
    PossessiveQuantifier,
    #[error("it has -- or ~~ between brackets")]
    UnsupportedSetOperation,
    #[error("it has [:NAME:]; write \\p{{NAME}}")]
    PosixClass,
    #[error("it has \\p with a name other than Lower, Upper, Alpha, Digit and Alnum")]
    UnsupportedNamedClass,
}

/// One pattern, compiled for whole texts and for parts of them.
#[derive(Clone, Debug)]
pub struct Pattern {
    pub whole: Regex,
    pub part: Regex,
}

impl Pattern {
    pub fn new(pattern: &str) -> Result<Self, SyntaxError> {
        let translated = translate(pattern)?;
        let compile = |text: &str| Regex::new(text).map_err(|_| SyntaxError::Compile);
        Ok(Self {
            whole: compile(&format!("^(?:{translated})$"))?,
            part: compile(&translated)?,
        })
    }

    /// Replaces the first `limit` matches in `text`. As in Java, an empty match may directly follow
    /// another match.
    pub fn replace(&self, text: &str, limit: usize, replacement: &Replacement) -> String {
        let mut out = String::new();
        let mut copied = 0;
        let mut from = 0;
        let mut replaced = 0;
        while replaced < limit
            && from <= text.len()
            && let Some(captures) = self.part.captures_at(text, from)
        {
            let found = captures.get_match();
            out.push_str(&text[copied..found.start()]);
            out.push_str(&replacement.expand(&captures));
            replaced += 1;

            copied = found.end();
            from = match text[copied..].chars().next() {
                _ if !found.is_empty() => copied,
                Some(letter) => copied + letter.len_utf8(),
                None => copied + 1,
            };
        }

        out.push_str(&text[copied..]);
        out
    }
}

/// The pattern in the syntax of `regex`, with the same groups.
pub fn translate(pattern: &str) -> Result<String, SyntaxError> {
    let ast = Parser::new().parse(&with_escaped_dashes(&without_quoting(pattern)));
    let ast = ast.map_err(|error| SyntaxError::Parse(error.kind().clone()))?;
    let mut translator = Translator::default();
    translator.add(&ast)?;
    Ok(translator.text)
}

/// Replaces each `\Q...\E`, which `regex` lacks, by the escapes of its characters. Without the
/// `\E`, the quoted part ends with the pattern.
fn without_quoting(pattern: &str) -> String {
    let mut plain = String::with_capacity(pattern.len());
    let mut letters = pattern.chars();
    while let Some(letter) = letters.next() {
        if letter == '\\'
            && let Some(rest) = letters.as_str().strip_prefix('Q')
        {
            let (quoted, after) = rest.split_once(r"\E").unwrap_or((rest, ""));
            for letter in quoted.chars() {
                let _ = write!(plain, r"\x{{{:x}}}", u32::from(letter));
            }
            letters = after.chars();
            continue;
        }

        // The second character of an escape begins no quoted part, as in `\\Q`.
        plain.push(letter);
        if letter == '\\' {
            plain.extend(letters.next());
        }
    }
    plain
}

/// Escapes each `-` after a predefined class. Java takes the one in `[\w-.]` literally, and `regex`
/// would look for a range.
fn with_escaped_dashes(pattern: &str) -> String {
    let mut escaped = String::with_capacity(pattern.len());
    let mut letters = pattern.chars().peekable();
    while let Some(letter) = letters.next() {
        escaped.push(letter);
        if letter == '\\'
            && let Some(name) = letters.next()
        {
            escaped.push(name);
            if "dDsSwW".contains(name) && letters.peek() == Some(&'-') {
                escaped.push('\\');
            }
        }
    }
    escaped
}

/// The inline flags, such as `(?i)`, that are in effect at one position of a pattern.
#[derive(Clone, Copy, Default)]
struct PatternFlags {
    ignores_case: bool,
    is_multi_line: bool,
    has_dot_for_all: bool,
}

#[derive(Default)]
struct Translator {
    text: String,
    modes: PatternFlags,
}

impl Translator {
    fn add(&mut self, ast: &Ast) -> Result<(), SyntaxError> {
        match ast {
            Ast::Empty(_) => {}
            Ast::Flags(set) => self.set_modes(&set.flags)?,
            Ast::Literal(literal) => {
                self.text.push('[');
                self.add_range(literal.c, literal.c);
                self.text.push(']');
            }
            Ast::Dot(_) if self.modes.has_dot_for_all => self.text.push_str("(?s:.)"),
            Ast::Dot(_) => self.text.push_str(r"[^\n\r\x{85}\x{2028}\x{2029}]"),
            Ast::Assertion(assertion) => self.add_assertion(&assertion.kind)?,
            Ast::ClassPerl(class) => self.text.push_str(ascii_perl_class(class)),
            Ast::ClassUnicode(class) => self.add_named_class(class)?,
            Ast::ClassBracketed(class) => self.add_class(class)?,
            Ast::Repetition(repetition) => self.add_repetition(repetition)?,
            Ast::Group(group) => self.add_group(group)?,
            Ast::Alternation(all) => {
                for (at, ast) in all.asts.iter().enumerate() {
                    self.text.push_str(if at == 0 { "" } else { "|" });
                    self.add(ast)?;
                }
            }
            Ast::Concat(all) => all.asts.iter().try_for_each(|ast| self.add(ast))?,
        }
        Ok(())
    }

    fn set_modes(&mut self, flags: &Flags) -> Result<(), SyntaxError> {
        let mut is_on = true;
        for item in &flags.items {
            match item.kind {
                FlagsItemKind::Negation => is_on = false,
                FlagsItemKind::Flag(Flag::CaseInsensitive) => self.modes.ignores_case = is_on,
                FlagsItemKind::Flag(Flag::MultiLine) => self.modes.is_multi_line = is_on,
                FlagsItemKind::Flag(Flag::DotMatchesNewLine) => self.modes.has_dot_for_all = is_on,
                // The parser removed blanks and comments.
                FlagsItemKind::Flag(Flag::IgnoreWhitespace) => {}
                FlagsItemKind::Flag(_) => return Err(SyntaxError::UnsupportedFlag),
            }
        }
        Ok(())
    }

    fn add_assertion(&mut self, kind: &AssertionKind) -> Result<(), SyntaxError> {
        self.text.push_str(match kind {
            AssertionKind::StartLine if self.modes.is_multi_line => "(?m:^)",
            AssertionKind::StartLine | AssertionKind::StartText => r"\A",
            AssertionKind::EndLine if self.modes.is_multi_line => "(?m:$)",
            AssertionKind::EndLine | AssertionKind::EndText => r"\z",
            AssertionKind::WordBoundary => r"\b",
            AssertionKind::NotWordBoundary => r"\B",
            // For Java only an escaped letter is special.
            AssertionKind::WordBoundaryStartAngle => "<",
            AssertionKind::WordBoundaryEndAngle => ">",
            _ => return Err(SyntaxError::UnsupportedWordBoundary),
        });
        Ok(())
    }

    fn add_repetition(&mut self, repetition: &Repetition) -> Result<(), SyntaxError> {
        // The parser reads Java's possessive `a*+` as a repetition of a repetition.
        if matches!(*repetition.ast, Ast::Repetition(_)) {
            return Err(SyntaxError::PossessiveQuantifier);
        }

        self.text.push_str("(?:");
        self.add(&repetition.ast)?;
        self.text.push(')');

        let count = match &repetition.op.kind {
            RepetitionKind::ZeroOrOne => "?".to_owned(),
            RepetitionKind::ZeroOrMore => "*".to_owned(),
            RepetitionKind::OneOrMore => "+".to_owned(),
            RepetitionKind::Range(RepetitionRange::Exactly(count)) => format!("{{{count}}}"),
            RepetitionKind::Range(RepetitionRange::AtLeast(least)) => format!("{{{least},}}"),
            RepetitionKind::Range(RepetitionRange::Bounded(least, most)) => {
                format!("{{{least},{most}}}")
            }
        };
        self.text.push_str(&count);
        self.text.push_str(if repetition.greedy { "" } else { "?" });
        Ok(())
    }

    /// Translates a group. The flags that are set in it end with it.
    fn add_group(&mut self, group: &Group) -> Result<(), SyntaxError> {
        let outer = self.modes;
        match &group.kind {
            GroupKind::CaptureIndex(_) => self.text.push('('),
            GroupKind::CaptureName { name, .. } => {
                let _ = write!(self.text, "(?<{}>", name.name);
            }
            GroupKind::NonCapturing(flags) => {
                self.set_modes(flags)?;
                self.text.push_str("(?:");
            }
        }

        self.add(&group.ast)?;
        self.text.push(')');
        self.modes = outer;
        Ok(())
    }

    fn add_class(&mut self, class: &ClassBracketed) -> Result<(), SyntaxError> {
        self.text.push_str(if class.negated { "[^" } else { "[" });
        self.add_set(&class.kind)?;
        self.text.push(']');
        Ok(())
    }

    fn add_set(&mut self, set: &ClassSet) -> Result<(), SyntaxError> {
        match set {
            ClassSet::Item(item) => self.add_item(item),
            ClassSet::BinaryOp(both) if both.kind == ClassSetBinaryOpKind::Intersection => {
                self.add_set(&both.lhs)?;
                self.text.push_str("&&");
                self.add_set(&both.rhs)
            }
            ClassSet::BinaryOp(_) => Err(SyntaxError::UnsupportedSetOperation),
        }
    }

    fn add_item(&mut self, item: &ClassSetItem) -> Result<(), SyntaxError> {
        match item {
            ClassSetItem::Empty(_) => {}
            ClassSetItem::Literal(literal) => self.add_range(literal.c, literal.c),
            ClassSetItem::Range(range) => self.add_range(range.start.c, range.end.c),
            ClassSetItem::Ascii(_) => return Err(SyntaxError::PosixClass),
            ClassSetItem::Unicode(class) => self.add_named_class(class)?,
            ClassSetItem::Perl(class) => self.text.push_str(ascii_perl_class(class)),
            ClassSetItem::Bracketed(class) => self.add_class(class)?,
            ClassSetItem::Union(all) => {
                all.items.iter().try_for_each(|item| self.add_item(item))?
            }
        }
        Ok(())
    }

    /// Adds a range to a character class. In Java, `(?i)` applies only to ASCII letters.
    fn add_range(&mut self, start: char, end: char) {
        let mut add = |start: char, end: char| {
            let start = u32::from(start);
            let end = u32::from(end);
            let _ = write!(self.text, r"\x{{{start:x}}}-\x{{{end:x}}}");
        };
        add(start, end);

        if self.modes.ignores_case {
            let first = start.max('A');
            let last = end.min('Z');
            if first <= last {
                add(first.to_ascii_lowercase(), last.to_ascii_lowercase());
            }

            let first = start.max('a');
            let last = end.min('z');
            if first <= last {
                add(first.to_ascii_uppercase(), last.to_ascii_uppercase());
            }
        }
    }

    /// Translates the name of one of Java's ASCII classes. `regex` is compiled without tables for
    /// others.
    fn add_named_class(&mut self, class: &ClassUnicode) -> Result<(), SyntaxError> {
        let name = match &class.kind {
            ClassUnicodeKind::Named(name) => name.as_str(),
            _ => "",
        };
        let letters = match name {
            "Lower" if !self.modes.ignores_case => "a-z",
            "Upper" if !self.modes.ignores_case => "A-Z",
            "Alpha" | "Lower" | "Upper" => "a-zA-Z",
            "Digit" => "0-9",
            "Alnum" => "0-9a-zA-Z",
            _ => return Err(SyntaxError::UnsupportedNamedClass),
        };

        let not = if class.negated { "^" } else { "" };
        let _ = write!(self.text, "[{not}{letters}]");
        Ok(())
    }
}

/// Spells out `\d`, `\s`, `\w` or a negation of one. These are classes of ASCII in Java, but of
/// Unicode in `regex`.
fn ascii_perl_class(class: &ClassPerl) -> &'static str {
    match (&class.kind, class.negated) {
        (ClassPerlKind::Digit, false) => "[0-9]",
        (ClassPerlKind::Digit, true) => "[^0-9]",
        (ClassPerlKind::Space, false) => r"[ \t\n\x0B\f\r]",
        (ClassPerlKind::Space, true) => r"[^ \t\n\x0B\f\r]",
        (ClassPerlKind::Word, false) => "[0-9A-Za-z_]",
        (ClassPerlKind::Word, true) => "[^0-9A-Za-z_]",
    }
}
