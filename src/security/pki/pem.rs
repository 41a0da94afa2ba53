//! PEM texts with Kafka's rules: sections between BEGIN and END. In configuration values, spaces
//! may replace line breaks.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;

use super::error::PemError;

/// One section: its label, such as `CERTIFICATE`, and its bytes.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Section<'a> {
    pub(super) label: &'a str,
    pub(super) bytes: Vec<u8>,
}

const DASHES: &str = "-----";

/// The longest label that an error shows. It is longer than every label in use, and shorter than
/// the base64 of any private key.
const LABEL_BYTES_MAX: usize = 40;

/// A label for an error. If a BEGIN line lacks its closing dashes, the label extends over the body
/// of the section, which may be a private key.
pub(super) fn printable_label(label: &str) -> String {
    if label.len() <= LABEL_BYTES_MAX {
        kraftd_core::types::quote(label)
    } else {
        "[hidden]".to_owned()
    }
}

/// All sections in order; text around them is ignored.
///
/// # Errors
/// A section without its end or with invalid base64.
pub(super) fn sections(text: &str) -> Result<Vec<Section<'_>>, PemError> {
    let mut found = Vec::new();
    let mut rest = text;
    while let Some((_, after)) = rest.split_once("-----BEGIN ") {
        let (label, after) = after
            .split_once(DASHES)
            .ok_or(PemError::UnfinishedBeginLine)?;
        let Some((body, after)) = after.split_once("-----END ") else {
            let label = printable_label(label);
            return Err(PemError::NoEndLine { label });
        };
        rest = after.split_once(DASHES).map_or("", |(_, rest)| rest);

        // Old openssl writes the cipher in front of an encrypted key.
        let body = match body.rsplit_once(": ") {
            Some((_, last)) => last.split_once('\n').map_or("", |(_, body)| body),
            None => body,
        };

        let compact: String = body.split_ascii_whitespace().collect();
        let Ok(bytes) = STANDARD_NO_PAD.decode(compact.trim_end_matches('=')) else {
            let label = printable_label(label);
            return Err(PemError::NotBase64 { label });
        };
        found.push(Section { label, bytes });
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sections_parsed_with_spaces_as_line_breaks() {
        let text = "Bag\n-----BEGIN A-----\nAQ\n==\n-----END A-----\n x -----BEGIN B C----- Ag == \
                    -----END B C-----";
        let found = sections(text).unwrap();
        let expected = [("A", 1), ("B C", 2)].map(|(label, byte)| Section {
            label,
            bytes: vec![byte],
        });
        assert_eq!(found, expected);
        assert_eq!(sections("no section").unwrap(), []);
    }

    #[test]
    fn incomplete_and_damaged_sections_rejected() {
        for text in [
            "-----BEGIN A",
            "-----BEGIN A-----\nAQ==",
            "-----BEGIN A-----\nA?==\n-----END A-----",
        ] {
            assert!(sections(text).is_err(), "{text}");
        }
    }
}
