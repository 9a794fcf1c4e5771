//! A shop that had the fields `items: Vec<String>`, `visits: u64` and `price: u32`.

use serde::{Deserialize, Deserializer, de::IgnoredAny};

coracle_guest::machine! {
    pub struct Shop {
        #[serde(alias = "items")] // renamed
        stock: Vec<String>,
        #[serde(skip_serializing)] // dropped
        visits: IgnoredAny,
        #[serde(deserialize_with = "text_or_cents")] // retyped
        price: String,
    }

    impl Shop {
        fn apply(&mut self, item: String) -> Result<(), String> {
            self.stock.push(item);
            Ok(())
        }

        fn query(&self, _: String) -> Result<(Vec<String>, String), String> {
            Ok((self.stock.clone(), self.price.clone()))
        }
    }
}

fn text_or_cents<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Price { Text(String), Cents(u32) }

    Ok(match Price::deserialize(from)? {
        Price::Text(text) => text,
        Price::Cents(cents) => format!("{}.{:02}", cents / 100, cents % 100),
    })
}
