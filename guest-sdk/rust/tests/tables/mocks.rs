//! Mocks of the types of other crates, which the SDK recognizes by name.

macro_rules! text_types {
    ($($Name:ident),+) => {
        use serde::de::{Deserialize, Deserializer, Error, Visitor};

        $(
            #[derive(serde::Serialize)]
            pub(crate) struct $Name(String);

            impl Visitor<'_> for $Name {
                type Value = Self;

                fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                    f.write_str("a string")
                }

                fn visit_str<E: Error>(self, text: &str) -> Result<Self, E> {
                    Ok(Self(text.to_owned()))
                }
            }

            impl<'de> Deserialize<'de> for $Name {
                fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
                    from.deserialize_str(Self(String::new()))
                }
            }
        )+
    };
}

pub(crate) mod chrono {
    text_types!(DateTime, NaiveDate, NaiveDateTime);
}

pub(crate) mod uuid {
    text_types!(Uuid);
}

pub(crate) mod jiff {
    text_types!(Zoned);
}

pub(crate) mod time {
    text_types!(UtcDateTime);
}

pub(crate) mod rust_decimal {
    text_types!(Decimal);
}
