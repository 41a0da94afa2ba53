//! Reduces a body to the first item of each list. A request with too many items is rejected in this
//! form, because its response has to name an item that the client knows.

use super::{Cursor, Field, Kind, Shape, ShapeFault, Walk};

impl Shape {
    /// A body with at most one element in each array. Everything after the first array with more
    /// elements, or after tagged fields, gets a default: zero, empty or null. The rest of the body
    /// is not read.
    pub(crate) fn first_items(&self, body: &[u8], version: i16) -> Result<Vec<u8>, ShapeFault> {
        let mut copy = FirstItems {
            walk: self.walk(version),
            cursor: Cursor::new(body),
            has_skipped: false,
            out: Vec::new(),
        };
        copy.fields(self.fields)?;
        Ok(copy.out)
    }
}

/// Copies a body without the later elements of its arrays.
struct FirstItems<'a> {
    walk: Walk,
    cursor: Cursor<'a>,
    /// Elements were skipped, so the start of the next value is unknown.
    has_skipped: bool,
    out: Vec<u8>,
}

impl FirstItems<'_> {
    fn fields(&mut self, fields: &[Field]) -> Result<(), ShapeFault> {
        for field in fields {
            if field.exists_in(self.walk.version) && field.tag.is_none() {
                self.value(field.kind, field.nullable)?;
            }
        }

        if self.walk.flexible {
            // No rejection depends on a tagged field.
            self.has_skipped = self.has_skipped || self.cursor.rest.uvarint()? > 0;
            self.out.push(0);
        }
        Ok(())
    }

    fn value(&mut self, kind: Kind, nullable: bool) -> Result<(), ShapeFault> {
        match kind {
            Kind::Struct(fields) => return self.fields(fields),
            Kind::Array(element) => {
                let count = if self.has_skipped {
                    (!nullable).then_some(0)
                } else {
                    self.walk.length(&mut self.cursor, kind, nullable)?
                };
                self.length(kind, count.map(|count| u8::from(count > 0)));

                if count.is_some_and(|count| count > 0) {
                    self.value(*element, false)?;
                }
                self.has_skipped |= count.is_some_and(|count| count > 1);
            }
            _ if !self.has_skipped => {
                let start = self.cursor.position();
                if matches!(kind, Kind::Str) {
                    let text = self.walk.bytes(&mut self.cursor, kind, nullable)?;
                    // The decoder would reject it, too.
                    std::str::from_utf8(text).map_err(|_| ShapeFault::NotUtf8)?;
                } else {
                    self.walk.value(&mut self.cursor, kind, nullable)?;
                }

                let copied = &self.cursor.bytes[start..self.cursor.position()];
                self.out.extend_from_slice(copied);
            }
            Kind::Str | Kind::Bytes => self.length(kind, (!nullable).then_some(0)),
            number => {
                let length = self.out.len() + self.walk.bytes_min(number);
                self.out.resize(length, 0);
            }
        }
        Ok(())
    }

    /// Writes a length of 0 or 1; `None` is null.
    fn length(&mut self, kind: Kind, length: Option<u8>) {
        if self.walk.flexible {
            self.out.push(length.map_or(0, |length| length + 1));
        } else if matches!(kind, Kind::Str) {
            let length = length.map_or(-1, i16::from);
            self.out.extend(length.to_be_bytes());
        } else {
            let length = length.map_or(-1, i32::from);
            self.out.extend(length.to_be_bytes());
        }
    }
}
