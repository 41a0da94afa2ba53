//! Names of certificates in Java's form (RFC 2253): `CN=kafka1,O=Acme`.

use std::fmt::Write as _;

use x509_parser::x509::{AttributeTypeAndValue, X509Name};

use super::der::wrap;

/// The types with a name in Java. Others are written as numbers, with their value in hex.
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// UTF8String, PrintableString, T61String, IA5String, GeneralString, BMPString. Java reads the
/// bytes of all of them as UTF-8.
const TEXT_TAGS: [u32; 6] = [12, 19, 20, 22, 27, 30];

/// The text for principals.
pub(super) fn rfc2253(name: &X509Name<'_>) -> String {
    let mut parts: Vec<String> = name
        .iter_rdn()
        .map(|part| {
            let values: Vec<String> = part.iter().map(attribute).collect();
            values.join("+")
        })
        .collect();
    parts.reverse();
    parts.join(",")
}

fn attribute(attribute: &AttributeTypeAndValue<'_>) -> String {
    let id = attribute.attr_type().to_id_string();
    let value = attribute.attr_value();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == id);
    if let Some((_, keyword)) = keyword
        && TEXT_TAGS.contains(&value.tag().0)
    {
        return format!("{keyword}={}", escape(&String::from_utf8_lossy(value.data)));
    }
    let class = (value.class() as u8) << 6;
    let constructed = u8::from(value.header.constructed()) << 5;
    let tag = u8::try_from(value.tag().0).unwrap_or_default();
    let keyword = keyword.map_or(id.as_str(), |(_, keyword)| keyword);
    let mut text = format!("{keyword}=#");
    for byte in wrap(class | constructed | tag, value.data) {
        let _ = write!(text, "{byte:02x}");
    }
    text
}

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

/// A text that is the same for all names that Java treats as equal.
pub(super) fn canonical(name: &X509Name<'_>) -> String {
    fold(&rfc2253(name))
}

/// Without the differences that Java ignores: case and runs of spaces.
pub(super) fn fold(name: &str) -> String {
    let text = name.to_lowercase();
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}
