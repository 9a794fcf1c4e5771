//! A sorted copy-on-write map whose clones share unchanged pages.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The maximum number of entries per page. A clone is linear in the page count, and a change in the page size.
const MAX_PAGE: usize = 128;

/// A non-empty page, sorted by key.
type Page<K, V> = Vec<Arc<(K, V)>>;

#[derive(Clone)]
pub(super) struct Pages<K, V>(Vec<Arc<Page<K, V>>>);

impl<K, V> Default for Pages<K, V> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<K: Ord + Clone, V: Clone> Pages<K, V> {
    pub(super) fn len(&self) -> usize {
        self.0.iter().map(|page| page.len()).sum()
    }

    /// Returns the entries, in order of key.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &(K, V)> + Clone {
        self.0.iter().flat_map(|page| page.iter().map(Arc::as_ref))
    }

    pub(super) fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&(K, V)>
    where
        K: Borrow<Q>,
    {
        let (page, at) = self.find(key).ok()?;
        Some(&self.0[page][at])
    }

    pub(super) fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let (page, at) = self.find(key).ok()?;
        let entry = &mut Arc::make_mut(&mut self.0[page])[at];
        Some(&mut Arc::make_mut(entry).1)
    }

    pub(super) fn insert(&mut self, key: K, value: V) {
        let (place, entry) = (self.find(&key), Arc::new((key, value)));
        match place {
            Ok((page, at)) => Arc::make_mut(&mut self.0[page])[at] = entry,
            Err(_) if self.0.is_empty() => self.0.push(Arc::new(vec![entry])),
            Err((page, at)) => {
                let entries = Arc::make_mut(&mut self.0[page]);
                debug_assert!(
                    (1..=MAX_PAGE).contains(&entries.len()),
                    "a page is neither empty nor oversized"
                );
                entries.insert(at, entry);
                if entries.len() > MAX_PAGE {
                    let second = entries.split_off(MAX_PAGE / 2);
                    self.0.insert(page + 1, Arc::new(second));
                }
            }
        }
    }

    pub(super) fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<Arc<(K, V)>>
    where
        K: Borrow<Q>,
    {
        let (page, at) = self.find(key).ok()?;
        let entry = Arc::make_mut(&mut self.0[page]).remove(at);
        if self.0[page].is_empty() {
            self.0.remove(page);
        }
        Some(entry)
    }

    /// The entries that `other` does not share: all that it lacks or that differ, and perhaps equal ones.
    pub(super) fn unshared<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a (K, V)> {
        // Skip the common prefix and suffix. Usually one page differs, and looking up the others would dominate the
        // cost.
        let (own, theirs) = (&self.0[..], &other.0[..]);
        let is_same = |(own, theirs): &(_, _)| Arc::ptr_eq(*own, *theirs);
        let own = &own[own.iter().zip(theirs).take_while(is_same).count()..];
        let last = own.iter().rev().zip(theirs.iter().rev());
        let own = &own[..own.len() - last.take_while(is_same).count()];
        let is_shared = move |page: &Arc<Page<K, V>>| {
            let theirs = theirs.get(other.page_of(&page[0].0));
            theirs.is_some_and(|theirs| Arc::ptr_eq(page, theirs))
        };
        let pages = own.iter().filter(move |page| !is_shared(page));
        let entries = pages.flat_map(|page| page.iter().map(Arc::as_ref));
        entries.filter(|own| {
            !other
                .get(&own.0)
                .is_some_and(|entry| std::ptr::eq(entry, *own))
        })
    }

    /// Returns the page and offset of `key`, or `Err` with the position at which to insert it.
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Result<(usize, usize), (usize, usize)>
    where
        K: Borrow<Q>,
    {
        let page = self.page_of(key);
        let entries = self.0.get(page).ok_or((0, 0))?;
        let found = entries.binary_search_by(|entry| entry.0.borrow().cmp(key));
        found.map(|at| (page, at)).map_err(|at| (page, at))
    }

    fn page_of<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        let behind = self.0.partition_point(|page| page[0].0.borrow() <= key);
        behind.saturating_sub(1)
    }
}

impl<K: Ord + Clone, V: Clone + PartialEq> PartialEq for Pages<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<K: Ord + Clone, V: Clone + Eq> Eq for Pages<K, V> {}

impl<K: Ord + Clone + fmt::Debug, V: Clone + fmt::Debug> fmt::Debug for Pages<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl<K: Ord + Clone + Serialize, V: Clone + Serialize> Serialize for Pages<K, V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Vec::from_iter(self.iter()).serialize(serializer)
    }
}

impl<'de, K: Ord + Clone + Deserialize<'de>, V: Clone + Deserialize<'de>> Deserialize<'de>
    for Pages<K, V>
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut pages = Self::default();
        for (key, value) in BTreeMap::<K, V>::deserialize(deserializer)? {
            pages.insert(key, value);
        }
        Ok(pages)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    const KEYS: u64 = 1009;

    fn entries(pages: &Pages<u64, u64>) -> Vec<(u64, u64)> {
        pages.iter().copied().collect()
    }

    #[test]
    fn it_is_a_sorted_map_and_a_copy_stays_as_it_was() {
        let (mut pages, mut model) = (Pages::default(), BTreeMap::new());
        for step in 0..3 * KEYS {
            let (copy, before) = (pages.clone(), entries(&pages));
            // Each round visits every key once.
            let key = step * 389 % KEYS;
            match step / KEYS {
                1 if key.is_multiple_of(2) => *pages.get_mut(&key).expect("is there") = step,
                0 | 1 => pages.insert(key, step),
                _ => assert_eq!(pages.remove(&key).map(|entry| entry.1), model.remove(&key)),
            }
            if step < 2 * KEYS {
                model.insert(key, step);
            }
            assert_eq!(entries(&pages), Vec::from_iter(model.clone()));
            assert_eq!(pages.len(), model.len());
            assert_eq!(pages.get(&key).map(|entry| &entry.1), model.get(&key));
            assert_eq!(entries(&copy), before);
            let differ = pages.unshared(&copy).chain(copy.unshared(&pages));
            let mut differ: Vec<u64> = differ.map(|entry| entry.0).collect();
            differ.dedup();
            assert_eq!(differ, [key]);
        }
        assert!(pages.0.is_empty());
    }
}
