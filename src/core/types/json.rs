//! JSON documents of any size: their long parts are produced while they are written.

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
