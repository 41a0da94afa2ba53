//! Writes large JSON documents without building them in memory. Long arrays and objects are
//! iterators, which are consumed during the write.

use std::io::{self, Write};

use serde_json::Value;

/// A JSON value whose arrays and objects can be lazy iterators.
pub enum Json<'a> {
    /// A value that is already in memory.
    Whole(Value),
    /// A string that is borrowed instead of copied.
    Text(&'a str),
    Array(Box<dyn Iterator<Item = Self> + 'a>),
    Object(Box<dyn Iterator<Item = (String, Self)> + 'a>),
}

impl<T: Into<Value>> From<T> for Json<'_> {
    fn from(value: T) -> Self {
        Self::Whole(value.into())
    }
}

impl<'a> Json<'a> {
    pub fn array(items: impl IntoIterator<Item: Into<Self>, IntoIter: 'a>) -> Self {
        Self::Array(Box::new(items.into_iter().map(|item| item.into())))
    }

    pub fn object(
        pairs: impl IntoIterator<Item = (impl Into<String>, Self), IntoIter: 'a>,
    ) -> Self {
        let pairs = pairs.into_iter().map(|(key, value)| (key.into(), value));
        Self::Object(Box::new(pairs))
    }

    /// Returns `object` with some values replaced: each of the `streamed_values` takes the place of
    /// the value with the same key. The order of the keys stays the same.
    pub fn with_streamed_values<const N: usize>(
        object: Value,
        streamed_values: [(&'a str, Self); N],
    ) -> Self {
        let Value::Object(object) = object else {
            unreachable!("the caller passes an object");
        };

        let mut streamed_values = streamed_values.map(Some);
        Self::object(object.into_iter().map(move |(key, value)| {
            for slot in &mut streamed_values {
                if let Some((_, replacement)) = slot.take_if(|(name, _)| *name == key) {
                    return (key, replacement);
                }
            }
            (key, Self::Whole(value))
        }))
    }
}

impl Json<'_> {
    fn write(self, out: &mut dyn Write) -> io::Result<()> {
        let (parts, brackets): (Box<dyn Iterator<Item = _>>, _) = match self {
            Self::Whole(value) => return Ok(serde_json::to_writer(out, &value)?),
            Self::Text(text) => return Ok(serde_json::to_writer(out, text)?),
            Self::Array(items) => (Box::new(items.map(|item| (None, item))), b"[]"),
            Self::Object(pairs) => (
                Box::new(pairs.map(|(key, value)| (Some(key), value))),
                b"{}",
            ),
        };

        out.write_all(&brackets[..1])?;
        for (index, (key, part)) in parts.enumerate() {
            out.write_all(if index > 0 { b"," } else { b"" })?;
            if let Some(key) = key {
                serde_json::to_writer(&mut *out, &key)?;
                out.write_all(b":")?;
            }
            part.write(out)?;
        }
        out.write_all(&brackets[1..])
    }

    /// Writes the value and a newline.
    ///
    /// # Errors
    /// If writing to `out` fails.
    pub fn write_line(self, out: &mut dyn Write) -> io::Result<()> {
        self.write(out)?;
        out.write_all(b"\n")
    }

    /// The value and a newline, as bytes in memory.
    pub fn into_line(self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.write_line(&mut bytes).expect("memory takes all");
        bytes
    }
}
