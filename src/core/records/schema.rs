//! The macro that declares messages: it creates the struct, defaults, the codec for every version,
//! the JSON form and a random generator.
//!
//! Fields have Kafka's notation and order:
//!
//! ```text
//! /// Meaning.
//! name: Type, 2+;                               // versions 2 and up
//! name: Type, 0-3;                              // versions 0 to 3
//! name: Option<Vec<i32>>, 2+, tag 6;            // a tagged field (KIP-482)
//! name: i32, 0+, tag 1, default -2;             // with a default other than the type's own
//! ```
//!
//! `Option` is for fields that can be null. Tagged fields with their default are omitted in the
//! bytes and in the JSON. Unknown tagged fields are kept in `unknown_tags` and written again, so
//! that records of newer releases pass through unchanged.

use bytes::Bytes;
use smallvec::SmallVec;

use super::fault::RecordFault;
use super::wire::{Reader, put_uvarint};
use crate::types::SplitMix;

/// The declaration of a field.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Field {
    /// The name in snake case, as in the struct.
    pub name: &'static str,
    /// The first version that has the field.
    pub since: i16,
    /// The last version that has the field.
    pub until: i16,
    /// The tag, for a field of the tagged section.
    pub tag: Option<u32>,
}

impl Field {
    /// Whether `version` has the field.
    #[must_use]
    pub(crate) const fn in_version(&self, version: i16) -> bool {
        self.since <= version && version <= self.until
    }

    /// Whether the field is in the body and not tagged.
    #[must_use]
    pub(crate) const fn in_body(&self, version: i16) -> bool {
        self.tag.is_none() && self.in_version(version)
    }

    /// The name in JSON: lower camel case.
    #[must_use]
    pub(crate) fn json_name(&self) -> String {
        let mut upper = false;
        let mut text = String::with_capacity(self.name.len());
        for letter in self.name.chars() {
            match letter {
                '_' => upper = true,
                _ if upper => {
                    text.push(letter.to_ascii_uppercase());
                    upper = false;
                }
                _ => text.push(letter),
            }
        }
        text
    }
}

/// Tagged fields that this release does not know, in ascending order of their tags.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnknownTags(Vec<(u32, Bytes)>);

impl UnknownTags {
    /// The tags and their bytes, ascending.
    #[must_use]
    #[inline]
    pub fn as_slice(&self) -> &[(u32, Bytes)] {
        &self.0
    }

    /// Appends a field.
    ///
    /// # Errors
    /// If the tag is not larger than the last one.
    pub fn push(&mut self, tag: u32, data: Bytes) -> Result<(), RecordFault> {
        if self.0.last().is_some_and(|(last, _)| *last >= tag) {
            return Err(RecordFault::TagNotAscending(tag));
        }
        self.0.push((tag, data));
        Ok(())
    }

    /// Random fields with unused tags.
    #[must_use]
    pub fn arbitrary(rng: &mut SplitMix) -> Self {
        let mut tags = Self::default();
        if rng.below(4) == 0 {
            for step in 0..=rng.below(2) as u32 {
                let data = (0..rng.below(6)).map(|_| rng.next_u64() as u8).collect();
                tags.0.push((100 + 100 * step, data));
            }
        }
        tags
    }
}

/// The size of the tagged fields of most structures.
const TAGS_BYTES: usize = 64;

/// Writes the tagged fields of a structure in order of their tags.
#[derive(Debug, Default)]
pub(crate) struct TagWriter {
    scratch: Vec<u8>,
    fields: SmallVec<(u32, std::ops::Range<usize>), 4>,
}

impl TagWriter {
    /// Adds a field; `put` appends its bytes.
    ///
    /// # Errors
    /// The fault of `put`.
    pub(crate) fn add(
        &mut self,
        tag: u32,
        put: impl FnOnce(&mut Vec<u8>) -> Result<(), RecordFault>,
    ) -> Result<(), RecordFault> {
        if self.fields.is_empty() {
            self.scratch.reserve(TAGS_BYTES);
        }
        let start = self.scratch.len();
        put(&mut self.scratch)?;
        self.fields.push((tag, start..self.scratch.len()));
        Ok(())
    }

    /// Appends the section: count, then tag, length and bytes of each field.
    ///
    /// # Errors
    /// If an unknown tag is also a known one.
    pub(crate) fn finish(
        &mut self,
        unknown: &UnknownTags,
        out: &mut Vec<u8>,
    ) -> Result<(), RecordFault> {
        // Most structures have no tagged field.
        if self.fields.is_empty() && unknown.0.is_empty() {
            put_uvarint(out, 0);
            return Ok(());
        }

        for (tag, data) in unknown.as_slice() {
            self.add(*tag, |out| {
                out.extend_from_slice(data);
                Ok(())
            })?;
        }
        self.fields.sort_by_key(|(tag, _)| *tag);

        put_uvarint(out, self.fields.len() as u32);
        let mut last = None;
        for (tag, range) in self.fields.iter().cloned() {
            if last == Some(tag) {
                return Err(RecordFault::TagNotWritable(tag));
            }
            last = Some(tag);

            let data = &self.scratch[range];
            let length = u32::try_from(data.len()).map_err(|_| RecordFault::TooLong(data.len()))?;
            put_uvarint(out, tag);
            put_uvarint(out, length);
            out.extend_from_slice(data);
        }
        Ok(())
    }
}

/// Reads the tagged section of a structure. `known` reads each field and returns false for unknown
/// tags, which replace the content of `unknown`.
///
/// # Errors
/// If the section is malformed, or the fault of `known`.
#[inline]
pub(crate) fn take_tags(
    input: &mut Reader<'_>,
    unknown: &mut UnknownTags,
    mut known: impl FnMut(u32, &mut Reader<'_>) -> Result<bool, RecordFault>,
) -> Result<(), RecordFault> {
    unknown.0.clear();
    let mut last = None;
    for _ in 0..input.uvarint()? {
        let tag = input.uvarint()?;
        if last.is_some_and(|last| last >= tag) {
            return Err(RecordFault::TagNotAscending(tag));
        }
        last = Some(tag);

        let length = input.uvarint()?;
        let data = input.bytes(length as usize)?;
        let mut field = Reader::new(data);
        if known(tag, &mut field)? {
            field.finish()?;
        } else {
            unknown.push(tag, Bytes::copy_from_slice(data))?;
        }
    }
    Ok(())
}

/// Declares structures in the notation of this module's documentation.
macro_rules! message {
    ($(
        $(#[$meta:meta])*
        pub struct $name:ident {
            $(
                $(#[$fmeta:meta])*
                $field:ident : $ty:ty, $since:literal $(- $until:literal)? $(+)?
                $(, tag $tag:literal)? $(, default $default:expr)?;
            )*
        }
    )*) => {$(
        $(#[$meta])*
        #[derive(Clone, Debug, PartialEq)]
        #[allow(unreachable_pub, reason = "tests declare messages in private modules")]
        pub struct $name {
            $( $(#[$fmeta])* pub $field: $ty, )*
            /// Tagged fields of a newer release, kept as bytes.
            pub unknown_tags: $crate::records::schema::UnknownTags,
        }

        impl Default for $name {
            #[inline]
            fn default() -> Self {
                Self {
                    $( $field: message!(@or [$($default)?] <$ty>::default()), )*
                    unknown_tags: $crate::records::schema::UnknownTags::default(),
                }
            }
        }

        #[allow(unused_mut, unused_variables, reason = "not every structure has fields")]
        impl $crate::records::wire::Wire for $name {
            fn put(
                &self,
                out: &mut Vec<u8>,
                version: i16,
            ) -> Result<(), $crate::records::fault::RecordFault> {
                $({
                    let field = message!(@field $field $since [$($until)?] [$($tag)?]);
                    if field.in_body(version) {
                        self.$field.put(out, version)?;
                    } else if !field.in_version(version)
                        && self.$field != message!(@or [$($default)?] <$ty>::default())
                    {
                        return Err($crate::records::fault::RecordFault::FieldNotInVersion {
                            structure: stringify!($name),
                            field: field.name,
                            version,
                        });
                    }
                })*

                // A tagged field that has its default is omitted.
                let mut tags = $crate::records::schema::TagWriter::default();
                $(
                    let field = message!(@field $field $since [$($until)?] [$($tag)?]);
                    if let Some(tag) = field.tag
                        && field.in_version(version)
                        && self.$field != message!(@or [$($default)?] <$ty>::default())
                    {
                        tags.add(tag, |out| self.$field.put(out, version))?;
                    }
                )*
                tags.finish(&self.unknown_tags, out)
            }

            fn take(
                input: &mut $crate::records::wire::Reader<'_>,
                version: i16,
            ) -> Result<Self, $crate::records::fault::RecordFault> {
                $crate::records::wire::take_new(input, version)
            }

            fn take_into(
                &mut self,
                input: &mut $crate::records::wire::Reader<'_>,
                version: i16,
            ) -> Result<(), $crate::records::fault::RecordFault> {
                $({
                    let field = message!(@field $field $since [$($until)?] [$($tag)?]);
                    if field.in_body(version) {
                        self.$field.take_into(input, version)?;
                    } else {
                        self.$field = message!(@or [$($default)?] <$ty>::default());
                    }
                })*

                let unknown = &mut self.unknown_tags;
                $crate::records::schema::take_tags(input, unknown, |tag, _input| {
                    $(
                        let field = message!(@field $field $since [$($until)?] [$($tag)?]);
                        if field.tag == Some(tag) {
                            if !field.in_version(version) {
                                return Err(
                                    $crate::records::fault::RecordFault::TagNotInVersion(tag),
                                );
                            }
                            self.$field.take_into(_input, version)?;
                            return Ok(true);
                        }
                    )*
                    Ok(false)
                })?;
                Ok(())
            }

            fn json(&self, version: i16) -> serde_json::Value {
                let mut map = serde_json::Map::new();
                let unset = Self::default();
                $({
                    let field = message!(@field $field $since [$($until)?] [$($tag)?]);
                    let shown = match field.tag {
                        None => field.in_body(version),
                        Some(_) => field.in_version(version) && self.$field != unset.$field,
                    };
                    if shown {
                        map.insert(field.json_name(), self.$field.json(version));
                    }
                })*
                serde_json::Value::Object(map)
            }

            #[inline]
            fn has_unknown_tags(&self) -> bool {
                !self.unknown_tags.as_slice().is_empty() $(|| self.$field.has_unknown_tags())*
            }

            fn arbitrary(rng: &mut $crate::types::SplitMix, version: i16) -> Self {
                let mut value = Self::default();
                $({
                    let field = message!(@field $field $since [$($until)?] [$($tag)?]);
                    // Tagged fields have their default in some cases.
                    if field.in_version(version) && (field.tag.is_none() || rng.below(3) != 0) {
                        value.$field = $crate::records::wire::Wire::arbitrary(rng, version);
                    }
                })*
                value.unknown_tags = $crate::records::schema::UnknownTags::arbitrary(rng);
                value
            }
        }
    )*};
    (@field $field:ident $since:literal [$($until:literal)?] [$($tag:literal)?]) => {
        const {
            $crate::records::schema::Field {
                name: stringify!($field),
                since: $since,
                until: message!(@or [$($until)?] i16::MAX),
                tag: message!(@some [$($tag)?]),
            }
        }
    };
    (@or [] $other:expr) => { $other };
    (@or [$value:expr] $other:expr) => { $value };
    (@some []) => { None };
    (@some [$value:expr]) => { Some($value) };
}
pub(crate) use message;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::records::testing::hex;
    use crate::records::wire::Wire;

    message! {
        /// Something inside.
        pub struct Inner {
            /// A number.
            number: i8, 0+;
        }

        /// All features of declarations.
        pub struct Outer {
            /// Only at first.
            old: i8, 0-1;
            /// Only later.
            new: i8, 2+;
            /// Others.
            inner: Vec<Inner>, 0+;
            /// Its tag is higher than that of the next field.
            high: i8, 1+, tag 5, default -2;
            /// Tagged.
            low: Option<String>, 1+, tag 2;
        }
    }

    fn put(message: &Outer, version: i16) -> Result<Vec<u8>, RecordFault> {
        let mut out = Vec::new();
        message.put(&mut out, version).map(|()| out)
    }

    #[test]
    fn unknown_tags_are_kept_in_order() {
        // old 7; one inner with tag 9; tags 1 (unknown), 2, 3 (unknown), 5.
        let bytes = hex("07 02 03 01 09 02 aabb 04 01 00 02 02 02 78 03 01 cc 05 01 04");
        let message = Outer::take(&mut Reader::new(&bytes), 1).unwrap();
        assert_eq!(message.low.as_deref(), Some("x"));
        assert_eq!(message.high, 4);
        assert_eq!(
            message.unknown_tags.as_slice(),
            [(1, Bytes::new()), (3, Bytes::from_static(&[0xcc]))]
        );
        assert_eq!(
            message.inner[0].unknown_tags.as_slice(),
            [(9, Bytes::from_static(&[0xaa, 0xbb]))]
        );
        assert_eq!(put(&message, 1).unwrap(), bytes);
    }

    #[test]
    fn unordered_and_duplicate_tags_are_rejected() {
        for (bytes, tag) in [
            ("00 01 02 03 00 01 00", 1),
            ("00 01 02 05 01 00 05 01 00", 5),
        ] {
            assert_eq!(
                Outer::take(&mut Reader::new(&hex(bytes)), 1),
                Err(RecordFault::TagNotAscending(tag))
            );
        }
        let mut message = Outer {
            high: 1,
            ..Default::default()
        };
        message.unknown_tags.push(5, Bytes::new()).unwrap();
        assert_eq!(put(&message, 1), Err(RecordFault::TagNotWritable(5)));
        assert_eq!(
            message.unknown_tags.push(5, Bytes::new()),
            Err(RecordFault::TagNotAscending(5))
        );
    }

    #[test]
    fn tagged_field_must_fill_its_length() {
        for bytes in ["00 01 01 05 02 00 00", "00 01 01 05 00"] {
            assert!(Outer::take(&mut Reader::new(&hex(bytes)), 1).is_err());
        }
    }

    #[test]
    fn field_outside_its_versions_is_rejected() {
        let fault = |field, version| {
            Err(RecordFault::FieldNotInVersion {
                structure: "Outer",
                field,
                version,
            })
        };
        let with = |change: fn(&mut Outer)| {
            let mut message = Outer::default();
            change(&mut message);
            message
        };
        let old = with(|message| message.old = 1);
        assert_eq!(put(&old, 1).unwrap(), hex("01 01 00"));
        assert_eq!(put(&old, 2), fault("old", 2));
        let new = with(|message| message.new = 1);
        assert_eq!(put(&new, 1), fault("new", 1));
        assert_eq!(put(&new, 2).unwrap(), hex("01 01 00"));
        let high = with(|message| message.high = 0);
        assert_eq!(put(&high, 0), fault("high", 0));
        assert_eq!(put(&high, 1).unwrap(), hex("00 01 01 05 01 00"));
    }

    #[test]
    fn json_omits_only_tagged_defaults() {
        let mut message = Outer::default();
        assert_eq!(message.json(1).to_string(), r#"{"old":0,"inner":[]}"#);
        message.low = Some(String::new());
        assert_eq!(
            message.json(2).to_string(),
            r#"{"new":0,"inner":[],"low":""}"#
        );
    }
}
