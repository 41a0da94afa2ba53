//! Names of subjects and issuers, and their text in Java's form (RFC 2253): `CN=kafka1,O=Acme`.

use std::fmt::{self, Write as _};

use crate::pki::der::{SEQUENCE, SET, Value};

const COMMON_NAME: &str = "2.5.4.3";
const EMAIL_OID: &str = "1.2.840.113549.1.9.1";

/// The attribute types that Java writes with a keyword. It writes the others as an object
/// identifier, with their value in hex.
const ATTRIBUTE_KEYWORDS: [(&str, &str); 9] = [
    (COMMON_NAME, "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

const UTF8_STRING: u8 = 12;
const PRINTABLE_STRING: u8 = 19;
const T61_STRING: u8 = 20;
const IA5_STRING: u8 = 22;
const GENERAL_STRING: u8 = 27;
const UNIVERSAL_STRING: u8 = 28;
const BMP_STRING: u8 = 30;

/// The JDK version whose way to write a distinguished name is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SubjectFormat {
    /// JDK 17 reads the bytes of every string as UTF-8.
    Jdk17,
    /// JDK 25 reads a BMPString as UTF-16, and the other old strings as Latin-1.
    Jdk25,
}

/// A distinguished name. Two are equal only if Java treats them as equal. It is displayed as in JDK
/// 25.
#[derive(Clone, Debug)]
pub(crate) struct Name<'a> {
    pub(crate) raw: &'a [u8],
    /// A text for each part, which is the same in equal names.
    pub(crate) canonical: Vec<String>,
    /// The parts of the name, the least specific one first. No part is empty.
    parts: Vec<Vec<Attribute<'a>>>,
}

#[derive(Clone, Debug)]
struct Attribute<'a> {
    id: String,
    value: Value<'a>,
    /// The value as text; `None` if it is no string.
    text: Option<String>,
}

impl<'a> Name<'a> {
    /// Reads a distinguished name that fills `der`.
    pub(crate) fn parse(der: &'a [u8]) -> Option<Self> {
        Self::read(Value::parse(der)?)
    }

    pub(super) fn read(value: Value<'a>) -> Option<Self> {
        let part = |set: Value<'a>| {
            set.each(SET, Attribute::read)
                .filter(|attributes| !attributes.is_empty())
        };
        let parts = value.each(SEQUENCE, part)?;

        let mut canonical = Vec::new();
        for part in &parts {
            let mut values = Vec::from_iter(part.iter().map(Attribute::canonical));
            values.sort();
            canonical.push(values.join("+"));
        }
        Some(Self {
            raw: value.raw,
            canonical,
            parts,
        })
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// The name as the text from which a principal is derived.
    pub(crate) fn text(&self, naming: SubjectFormat) -> String {
        let mut parts = Vec::new();
        for part in self.parts.iter().rev() {
            let attributes = part.iter().map(|attribute| attribute.to_rfc2253(naming));
            parts.push(Vec::from_iter(attributes).join("+"));
        }
        parts.join(",")
    }

    /// The first CN of the most specific part that has one, as in Java.
    pub(crate) fn common_name(&self) -> Option<&str> {
        let mut attributes = self.parts.iter().rev().flatten();
        let common_name = attributes.find(|attribute| attribute.id == COMMON_NAME)?;
        common_name.text.as_deref()
    }

    pub(crate) fn mail_addresses(&self) -> impl Iterator<Item = &str> {
        let attributes = self.parts.iter().flatten();
        let addresses = attributes.filter(|attribute| attribute.id == EMAIL_OID);
        addresses.map(|address| address.text.as_deref().unwrap_or_default())
    }
}

impl PartialEq for Name<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.canonical == other.canonical
    }
}

impl fmt::Display for Name<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text(SubjectFormat::Jdk25))
    }
}

impl<'a> Attribute<'a> {
    /// Reads an attribute, and rejects invalid Unicode. Java replaces such bytes, which gives
    /// different subjects one principal.
    fn read(pair: Value<'a>) -> Option<Self> {
        let [id, value] = pair.fields(SEQUENCE)?;
        let bytes = value.content;
        let text = match value.tag {
            UTF8_STRING => Some(str::from_utf8(bytes).ok()?.to_owned()),
            PRINTABLE_STRING | T61_STRING | IA5_STRING | GENERAL_STRING => {
                Some(bytes.iter().copied().map(char::from).collect())
            }
            // JDK 25 rejects pairs of surrogates too.
            BMP_STRING => {
                Some(utf16(bytes).filter(|text| 2 * text.chars().count() == bytes.len())?)
            }
            UNIVERSAL_STRING => {
                let (letters, []) = bytes.as_chunks() else {
                    return None;
                };
                let letter = |unit: &[u8; 4]| char::from_u32(u32::from_be_bytes(*unit));
                Some(letters.iter().map(letter).collect::<Option<_>>()?)
            }
            _ => None,
        };
        let id = id.oid()?;
        Some(Self { id, value, text })
    }

    fn keyword(&self) -> Option<&'static str> {
        let (_, keyword) = ATTRIBUTE_KEYWORDS
            .into_iter()
            .find(|(id, _)| *id == self.id)?;
        Some(keyword)
    }

    fn to_rfc2253(&self, naming: SubjectFormat) -> String {
        match (self.keyword(), &self.text, naming) {
            _ if self.value.tag == UNIVERSAL_STRING => self.in_hex(),
            (Some(keyword), Some(text), SubjectFormat::Jdk25) => {
                format!("{keyword}={}", escape(text))
            }
            (Some(keyword), Some(_), SubjectFormat::Jdk17) => {
                let text = String::from_utf8_lossy(self.value.content);
                format!("{keyword}={}", escape(&text))
            }
            _ => self.in_hex(),
        }
    }

    fn in_hex(&self) -> String {
        let mut text = format!("{}=#", self.keyword().unwrap_or(&self.id));
        for byte in self.value.raw {
            let _ = write!(text, "{byte:02x}");
        }
        text
    }

    /// The form in which attributes are compared. Java compares only UTF8String and PrintableString
    /// as texts, and only for named types.
    fn canonical(&self) -> String {
        match (self.keyword(), &self.text, self.value.tag) {
            (Some(keyword), Some(text), UTF8_STRING | PRINTABLE_STRING) => {
                // Java escapes a leading `#` before it removes spaces.
                let mark = if text.starts_with('#') { "\\" } else { "" };
                let text = normalize_name(text.trim_matches(|letter| letter <= ' '));
                format!("{keyword}={mark}{}", escape(&text))
            }
            _ => self.in_hex(),
        }
    }
}

/// Escapes the value of an attribute as Java does in the form of RFC 2253.
fn escape(value: &str) -> String {
    let is_space = |letter: char| letter == ' ' || letter == '\r';
    let leading = value.len() - value.trim_start_matches(is_space).len();
    let trailing = value.trim_end_matches(is_space).len();

    let mut text = String::with_capacity(value.len());
    for (at, letter) in value.char_indices() {
        match letter {
            '\0' => {
                text.push_str("\\00");
                continue;
            }
            ',' | '=' | '+' | '<' | '>' | '#' | ';' | '"' | '\\' => text.push('\\'),
            _ if at < leading || at >= trailing => text.push('\\'),
            _ => {}
        }
        text.push(letter);
    }
    text
}

/// The text of a BMPString.
pub(crate) fn utf16(bytes: &[u8]) -> Option<String> {
    let (units, []) = bytes.as_chunks() else {
        return None;
    };
    let units = Vec::from_iter(units.iter().copied().map(u16::from_be_bytes));
    String::from_utf16(&units).ok()
}

/// Removes the differences between names that Java ignores: case and runs of spaces.
pub(crate) fn normalize_name(name: &str) -> String {
    let text = name.to_uppercase().to_lowercase();
    let words = text.split(' ').filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_case_and_spaces_are_folded() {
        assert_eq!(normalize_name(" A  b\tC"), "a b\tc");
    }
}
