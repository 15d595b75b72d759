//! Sorts rows by their values, with few reads of each and few values in memory.
//!
//! Each value is compared with a pivot once, and reduced to where it first differs and its next bytes. That orders all rows except those
//! with equal codes, which are sorted again among themselves. A prefix that many values share costs no extra round.

use std::cmp::Ordering;

use super::read_ahead::with_values;
use crate::mvcc::state::row::Row;
use crate::values::Unreadable;

/// After this many rounds, rows that still tie are compared pairwise. That bounds the reads of the worst input at n log n.
const ROUNDS: u32 = 8;
/// The bytes of a value that a code holds.
const NEXT_BYTES: usize = 7;

/// A value relative to a pivot. Unequal codes are ordered like their values.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Code {
    /// The sign is the side of the pivot. A value that shares more with the pivot is closer to 0.
    rank: i64,
    /// The first bytes that are not shared, padded with zeros.
    next: [u8; NEXT_BYTES],
    /// How many bytes are not shared; one more than `next` holds if the value goes on.
    len: u8,
}

impl Code {
    fn of(value: &[u8], pivot: &[u8]) -> Self {
        let shared = value.iter().zip(pivot).take_while(|(one, other)| one == other).count();
        let distance = i64::MAX - i64::try_from(shared).unwrap_or(i64::MAX);
        let rest = value.get(shared..).unwrap_or_default();
        let mut next = [0; NEXT_BYTES];
        next.iter_mut().zip(rest).for_each(|(to, from)| *to = *from);
        let side = rest.first().cmp(&pivot.get(shared)) as i64;
        Self { rank: side * distance, next, len: rest.len().min(NEXT_BYTES + 1) as u8 }
    }

    /// Whether values with this code may still differ.
    fn is_partial(self) -> bool {
        usize::from(self.len) > NEXT_BYTES
    }
}

/// Rows with equal values are ordered by key. May block, and leaves the value cache alone.
pub(in crate::mvcc) fn sort(rows: &mut [&Row], is_descending: bool) -> Result<(), Unreadable> {
    let mut coded: Vec<_> = rows.iter().map(|row| (Code::default(), *row)).collect();
    refine(&mut coded, is_descending, ROUNDS)?;
    rows.iter_mut().zip(coded).for_each(|(place, (_, row))| *place = row);
    Ok(())
}

fn refine(rows: &mut [(Code, &Row)], is_descending: bool, rounds: u32) -> Result<(), Unreadable> {
    let finish = |order: Ordering, a: &Row, b: &Row| {
        let order = if is_descending { order.reverse() } else { order };
        order.then_with(|| a.key().cmp(b.key()))
    };
    if rounds == 0 || rows.len() <= 2 {
        return merge_sort(rows, &|a, b| Ok(finish(a.value_once()?.cmp(&b.value_once()?), a, b)));
    }
    let Some(&(_, middle)) = rows.get(rows.len() / 2) else { return Ok(()) };
    let pivot = middle.value_once()?;
    let mut in_file_order: Vec<&Row> = rows.iter().map(|(_, row)| *row).collect();
    in_file_order.sort_by_cached_key(|row| row.location().map(|(file, extent)| (file, extent.offset)));
    for (place, (row, value)) in rows.iter_mut().zip(with_values(in_file_order.into_iter())) {
        *place = (Code::of(&value?, &pivot), row);
    }
    drop(pivot);
    rows.sort_unstable_by(|a, b| finish(a.0.cmp(&b.0), a.1, b.1));
    for ties in rows.chunk_by_mut(|a, b| a.0 == b.0 && a.0.is_partial()) {
        refine(ties, is_descending, rounds - 1)?;
    }
    Ok(())
}

/// The standard sorts cannot stop at an error, and may panic if a comparison gives up.
fn merge_sort(
    rows: &mut [(Code, &Row)],
    order: &impl Fn(&Row, &Row) -> Result<Ordering, Unreadable>,
) -> Result<(), Unreadable> {
    if rows.len() < 2 {
        return Ok(());
    }
    let mut halves = rows.to_vec();
    let (left, right) = halves.split_at_mut(rows.len() / 2);
    merge_sort(left, order)?;
    merge_sort(right, order)?;
    let (mut left, mut right) = (left.iter().peekable(), right.iter().peekable());
    for place in rows {
        let is_left = match (left.peek(), right.peek()) {
            (Some(a), Some(b)) => order(a.1, b.1)?.is_le(),
            (a, _) => a.is_some(),
        };
        *place = *if is_left { left.next() } else { right.next() }.unwrap_or(place);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::mvcc::state::row::{Mark, Meta};

    /// Values of few distinct runs, which share long prefixes and end in zeros.
    fn value() -> impl Strategy<Value = Vec<u8>> {
        let run = (0..2_u8, prop::sample::select(vec![1, 7, 9])).prop_map(|(byte, len)| vec![byte; len]);
        prop::collection::vec(run, 0..6).prop_map(|runs| runs.concat())
    }

    proptest! {
        #[test]
        fn the_order_is_that_of_values_then_keys(
            values in prop::collection::vec(value(), 0..200),
            is_descending in any::<bool>(),
            rounds in 0..=ROUNDS,
        ) {
            let meta = Meta { create_revision: 2, version: 1, lease: 0 };
            let row = |(key, value): (u8, &Vec<u8>)| Row::put(Mark::start_of(2), &[key], meta, value, None);
            let rows: Vec<Row> = (0..=u8::MAX).zip(&values).map(row).collect();
            let mut expected: Vec<&Row> = rows.iter().collect();
            expected.sort_by(|a, b| {
                let order = a.inline_value().cmp(&b.inline_value());
                if is_descending { order.reverse() } else { order }
            });
            let mut coded: Vec<_> = rows.iter().rev().map(|row| (Code::default(), row)).collect();
            refine(&mut coded, is_descending, rounds).unwrap();
            prop_assert_eq!(coded.into_iter().map(|(_, row)| row).collect::<Vec<_>>(), expected);
        }
    }
}
