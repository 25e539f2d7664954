//! Values that a file has as text or as numbers.

use std::{fmt, marker::PhantomData, str::FromStr};

use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{Error, Visitor},
};

/// A value that is parsed from its text.
struct Written<T>(T);

impl<'de, T: FromStr<Err: fmt::Display>> Deserialize<'de> for Written<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Reads<T>(PhantomData<T>);
        impl<T: FromStr<Err: fmt::Display>> Visitor<'_> for Reads<T> {
            type Value = T;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a text")
            }

            fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
                text.parse().map_err(E::custom)
            }

            fn visit_i64<E: Error>(self, number: i64) -> Result<T, E> {
                self.visit_str(&number.to_string())
            }
        }
        from.deserialize_any(Reads(PhantomData)).map(Self)
    }
}

pub(crate) mod option {
    use super::*;

    pub(in super::super) fn serialize<S: Serializer, T: fmt::Display>(
        value: &Option<T>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        value.as_ref().map(ToString::to_string).serialize(to)
    }

    pub(in super::super) fn deserialize<
        'de,
        D: Deserializer<'de>,
        T: FromStr<Err: fmt::Display>,
    >(
        from: D,
    ) -> Result<Option<T>, D::Error> {
        Ok(Option::<Written<T>>::deserialize(from)?.map(|written| written.0))
    }
}

pub(crate) mod list {
    use super::*;

    pub(in super::super) fn serialize<S: Serializer, T: fmt::Display>(
        values: &[T],
        to: S,
    ) -> Result<S::Ok, S::Error> {
        to.collect_seq(values.iter().map(ToString::to_string))
    }

    pub(in super::super) fn deserialize<
        'de,
        D: Deserializer<'de>,
        T: FromStr<Err: fmt::Display>,
    >(
        from: D,
    ) -> Result<Vec<T>, D::Error> {
        Ok(Vec::<Written<T>>::deserialize(from)?.into_iter().map(|written| written.0).collect())
    }
}

pub(crate) mod some_list {
    use super::*;

    pub(in super::super) fn serialize<S: Serializer, T: fmt::Display>(
        values: &Option<Vec<T>>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        to.collect_seq(values.iter().flatten().map(ToString::to_string))
    }

    pub(in super::super) fn deserialize<
        'de,
        D: Deserializer<'de>,
        T: FromStr<Err: fmt::Display>,
    >(
        from: D,
    ) -> Result<Option<Vec<T>>, D::Error> {
        list::deserialize(from).map(Some)
    }
}

pub(crate) mod duration {
    use std::time::Duration;

    use super::*;

    pub(in super::super) fn serialize<S: Serializer>(
        value: &Option<Duration>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        value.map(|value| humantime::format_duration(value).to_string()).serialize(to)
    }

    pub(in super::super) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Duration>, D::Error> {
        let value: Option<humantime::Duration> = option::deserialize(from)?;
        Ok(value.map(Into::into))
    }
}

pub(super) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}
