use coracle_proto::GroupId;

use super::*;

const GROUP: GroupId = GroupId(7);

/// Creates one event for each entry, on a topic that depends on whether the index is even or odd.
fn emitted(entries: impl IntoIterator<Item = Index>) -> Events {
    let mut events = Events::default();
    for index in entries {
        let topic = ["even", "odd"][index as usize % 2];
        events.push((index, 0), topic.as_bytes(), b"1");
    }
    events
}

fn shown(events: &Events, applied: Index) -> Feed {
    let feed = Feed::default();
    feed.publish(GROUP, applied, Some(events));
    feed
}

fn entries(feed: &Feed, start: Start, topics: &[&str]) -> Result<Vec<Index>, FeedError> {
    let topics: Vec<_> = topics.iter().map(|topic| (*topic).to_owned()).collect();
    let page = feed.read(start, &topics)?;
    Ok(page.events.iter().map(|(_, event)| event.index).collect())
}

fn end_of(events: &Events, applied: Index) -> Start {
    let page = shown(events, applied).read(Start::Now, &[]);
    Start::After(page.expect("a page").next)
}

#[test]
fn a_reader_goes_on_from_an_index_or_from_the_cursor_of_another_replica() {
    let feed = shown(&emitted([3, 4, 4, 7]), 9);
    assert_eq!(entries(&feed, Start::Index(3), &[]), Ok(vec![4, 4, 7]));
    assert_eq!(entries(&feed, Start::Index(0), &["od"]), Ok(vec![3, 7]));
    assert_eq!(entries(&feed, Start::Now, &[]), Ok(vec![]));
    let behind = end_of(&emitted([3, 4, 4]), 5);
    assert_eq!(entries(&feed, behind, &[]), Ok(vec![7]));
    let ahead = end_of(&emitted([3, 4, 4, 7, 11]), 12);
    assert_eq!(entries(&feed, ahead, &[]), Err(FeedError::Behind(12)));
}

#[test]
fn whoever_has_heard_another_history_is_told() {
    let feed = shown(&emitted([3, 4, 7]), 9);
    for (other, applied) in [(vec![3, 5], 5), (vec![3, 4, 7, 8], 8), (vec![3, 4], 8)] {
        let start = end_of(&emitted(other), applied);
        assert_eq!(entries(&feed, start, &[]), Err(FeedError::Reset));
    }
}

#[test]
fn what_is_dropped_is_compacted_and_what_is_replaced_is_reset() {
    let (mut events, early) = (emitted([3, 4, 7]), end_of(&emitted([3]), 3));
    events.trim(EVENT_OVERHEAD + 10);
    let feed = shown(&events, 7);
    assert_eq!(entries(&feed, early, &[]), Err(FeedError::Compacted));
    assert_eq!(
        entries(&feed, Start::Index(3), &[]),
        Err(FeedError::Compacted)
    );
    assert_eq!(entries(&feed, Start::Index(4), &[]), Ok(vec![7]));
    let last = end_of(&events, 7);
    events.reset(8);
    feed.publish(GROUP, 8, Some(&events));
    assert_eq!(entries(&feed, last, &[]), Err(FeedError::Reset));
    assert_eq!(entries(&feed, Start::Index(7), &[]), Err(FeedError::Reset));
    assert_eq!(entries(&feed, Start::Index(8), &[]), Ok(vec![]));
}

#[test]
fn a_feed_follows_step_by_step_and_pages_join_without_a_gap() {
    let (mut events, feed) = (Events::default(), Feed::default());
    let (mut start, mut heard) = (Start::Index(0), Vec::new());
    for index in 1..=6000 {
        events.push((index, 0), b"t", b"1");
        events.trim(2000 * (EVENT_OVERHEAD + 2));
        feed.publish(GROUP, index, Some(&events));
        while index.is_multiple_of(1500) && heard.last() != Some(&index) {
            let page = feed.read(start, &[]).expect("kept");
            heard.extend(page.events.iter().map(|(_, event)| event.index));
            start = Start::After(page.next);
        }
    }
    assert!(heard.into_iter().eq(1..=6000));
}

#[test]
fn shelved_events_are_needed_only_by_who_is_behind() {
    let saved = emitted([3, 4]);
    let (mut events, last) = (saved.clone(), end_of(&saved, 4));
    events.unload();
    let feed = shown(&events, 4);
    assert_eq!((events.bytes(), entries(&feed, last, &[])), (0, Ok(vec![])));
    assert_eq!(entries(&feed, Start::Index(3), &[]), Err(FeedError::Asleep));
    events.reload(saved);
    feed.publish(GROUP, 4, Some(&events));
    assert_eq!(entries(&feed, Start::Index(3), &[]), Ok(vec![4]));
}

#[test]
fn a_cursor_is_read_only_whole() {
    let Start::After(cursor) = end_of(&emitted([3]), 5) else {
        unreachable!()
    };
    let text = cursor.to_string();
    assert_eq!(text.parse(), Ok(cursor));
    for wrong in ["", "7", &text[..text.len() - 1], &format!("{text}-1")] {
        assert!(wrong.parse::<Cursor>().is_err(), "{wrong}");
    }
}
