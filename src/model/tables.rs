//! Densely packed `BTreeMap`s.

use serde::{
    Deserialize, Deserializer,
    de::{MapAccess, Visitor},
};
use std::{collections::BTreeMap, fmt, marker::PhantomData, mem::take};

/// Rebuilds a map in bulk. Inserting sorted entries one at a time leaves its nodes half empty.
pub fn fill<T: Default + IntoIterator + FromIterator<T::Item>>(table: &mut T) {
    *table = take(table).into_iter().collect();
}

/// Deserialises a densely packed map, for `#[serde(deserialize_with)]`.
///
/// # Errors
/// Those of the deserializer.
pub fn read_full<'de, D: Deserializer<'de>, K: Deserialize<'de> + Ord, V: Deserialize<'de>>(
    deserializer: D,
) -> Result<BTreeMap<K, V>, D::Error> {
    deserializer.deserialize_map(Entries(PhantomData))
}

struct Entries<K, V>(PhantomData<(K, V)>);

impl<'de, K: Deserialize<'de> + Ord, V: Deserialize<'de>> Visitor<'de> for Entries<K, V> {
    type Value = BTreeMap<K, V>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a table")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
        // Do not preallocate from the untrusted size hint.
        let mut read = Vec::new();
        while let Some(entry) = entries.next_entry()? {
            read.push(entry);
        }
        Ok(read.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn packing_preserves_contents() {
        #[derive(Deserialize)]
        struct Read(#[serde(deserialize_with = "read_full")] BTreeMap<String, u32>);
        let mut table = BTreeMap::new();
        for n in 0..1000 {
            table.insert(n.to_string(), n);
        }
        let text = serde_json::to_string(&table).unwrap();
        let before = table.clone();
        fill(&mut table);
        assert_eq!(
            (&table, serde_json::from_str::<Read>(&text).unwrap().0),
            (&before, before.clone())
        );
        // The last duplicate wins.
        assert_eq!(
            serde_json::from_str::<Read>(r#"{"a": 1, "a": 2}"#).unwrap().0,
            BTreeMap::from([("a".to_owned(), 2)])
        );
        assert!(serde_json::from_str::<Read>("[1]").is_err());
    }
}
