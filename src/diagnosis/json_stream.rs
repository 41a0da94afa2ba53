//! JSON documents of any size: their long parts are produced while they are written.

use std::io::{self, Write};

use serde_json::Value;

pub enum Json<'a> {
    Whole(Value),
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
        Self::Array(Box::new(items.into_iter().map(|it| it.into())))
    }

    pub fn object(
        pairs: impl IntoIterator<Item = (impl Into<String>, Self), IntoIter: 'a>,
    ) -> Self {
        let pairs = pairs.into_iter().map(|(key, it)| (key.into(), it));
        Self::Object(Box::new(pairs))
    }

    /// The object `short`, in which `long` replaces the values of some keys.
    pub fn with<const N: usize>(short: Value, long: [(&'a str, Self); N]) -> Self {
        let (mut long, Value::Object(short)) = (long.map(Some), short) else {
            unreachable!("the caller passes an object");
        };
        Self::object(short.into_iter().map(move |(key, value)| {
            let found = long.iter_mut().find_map(|it| it.take_if(|it| it.0 == key));
            (key, found.map_or(Self::Whole(value), |it| it.1))
        }))
    }
}

impl Json<'_> {
    fn write(self, out: &mut dyn Write) -> io::Result<()> {
        let (parts, brackets): (Box<dyn Iterator<Item = _>>, _) = match self {
            Self::Whole(value) => return Ok(serde_json::to_writer(out, &value)?),
            Self::Text(text) => return Ok(serde_json::to_writer(out, text)?),
            Self::Array(items) => (Box::new(items.map(|it| (None, it))), b"[]"),
            Self::Object(pairs) => (Box::new(pairs.map(|(key, it)| (Some(key), it))), b"{}"),
        };
        out.write_all(&brackets[..1])?;
        for (at, (key, part)) in parts.enumerate() {
            out.write_all(if at > 0 { b"," } else { b"" })?;
            if let Some(key) = key {
                serde_json::to_writer(&mut *out, &key)?;
                out.write_all(b":")?;
            }
            part.write(out)?;
        }
        out.write_all(&brackets[1..])
    }

    /// # Errors
    /// If writing to `out` fails.
    pub fn write_line(self, out: &mut dyn Write) -> io::Result<()> {
        self.write(out)?;
        out.write_all(b"\n")
    }

    pub fn line(self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.write_line(&mut bytes).expect("memory takes all");
        bytes
    }
}
