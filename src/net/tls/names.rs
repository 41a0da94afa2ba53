//! Names of certificates in Java's form (RFC 2253): `CN=kafka1,O=Acme`.

use std::fmt::Write as _;

use x509_parser::asn1_rs::Oid;
use x509_parser::certificate::X509Certificate;
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

use super::der::{tag, wrap};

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
    let id = dotted(attribute.attr_type());
    let value = attribute.attr_value();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == id);
    if let Some((_, keyword)) = keyword
        && TEXT_TAGS.contains(&value.tag().0)
    {
        return format!("{keyword}={}", escape(&String::from_utf8_lossy(value.data)));
    }
    let keyword = keyword.map_or(id.as_str(), |(_, keyword)| keyword);
    let mut text = format!("{keyword}=#");
    for byte in wrap(tag(value), value.data) {
        let _ = write!(text, "{byte:02x}");
    }
    text
}

/// An object identifier as text. The time for that grows with the square of its length, which any
/// peer can choose.
pub(super) fn dotted(id: &Oid<'_>) -> String {
    const BYTES_MAX: usize = 128;
    match id.as_bytes().len() {
        ..=BYTES_MAX => id.to_id_string(),
        length => format!("an identifier of {length} bytes"),
    }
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

/// A text that is the same for all names that Java treats as equal. That of a name begins with
/// those of the names above it.
pub(super) fn canonical(name: &X509Name<'_>) -> String {
    let mut text = String::new();
    for part in name.iter_rdn() {
        let values = part.iter().map(|it| {
            let (kind, value) = (dotted(it.attr_type()), it.attr_value());
            match (value.tag().0, str::from_utf8(value.data)) {
                // Java compares only UTF8String and PrintableString as texts.
                (12 | 19, Ok(text)) => format!("{kind}={:?}", fold(text)),
                (tag, _) => format!("{kind}={tag}{:?}", value.data),
            }
        });
        let mut values: Vec<_> = values.collect();
        values.sort();
        text += &values.join("+");
        text.push(',');
    }
    text
}

/// Whether subject and issuer are the same, as in a root or after a CA has changed its key.
pub(super) fn is_self_issued(certificate: &X509Certificate<'_>) -> bool {
    canonical(certificate.subject()) == canonical(certificate.issuer())
}

/// The text of a BMPString.
pub(super) fn utf16(bytes: &[u8]) -> String {
    let units = bytes.as_chunks().0.iter().map(|it| u16::from_be_bytes(*it));
    String::from_utf16_lossy(&units.collect::<Vec<_>>())
}

/// Without the differences that Java ignores: case and runs of spaces.
pub(super) fn fold(name: &str) -> String {
    let text = name.to_lowercase();
    let words = text.split(' ').filter(|it| !it.is_empty());
    words.collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_case_and_spaces_are_folded() {
        assert_eq!(fold(" A  b\tC"), "a b\tc");
    }

    #[test]
    fn overlong_identifier_is_not_converted() {
        let text = |bytes: Vec<u8>| dotted(&Oid::new(bytes.into()));
        assert_eq!(text(vec![0x55, 4, 3]), "2.5.4.3");
        assert_eq!(text(vec![0xff; 60_000]), "an identifier of 60000 bytes");
    }
}
