//! The ledger, which has no numbered clause: completion markers and event records.

use std::time::Duration;

use leasehold_core::{Ledger, LockName, Marker, MarkerKind, MarkerOutcome, Record, RecordId, RecordKind};

use crate::context::{Context, name};
use crate::{Check, Failure, ensure};

super::cases! {
    ledger_a_marker_is_written_once [Ledger],
    ledger_markers_differ_by_kind_name_and_key [Ledger],
    ledger_a_marker_expires [Ledger],
    ledger_a_marker_can_be_removed [Ledger],
    ledger_a_removed_marker_is_reported [Ledger, OneCopy],
    ledger_markers_are_read_newest_first [Ledger],
    ledger_a_marker_is_read_by_its_key [Ledger],
    ledger_an_expired_marker_is_not_read_by_its_key [Ledger],
    ledger_markers_are_not_locks [Ledger],
    ledger_records_are_read_in_their_order [Ledger],
    ledger_the_newest_records_of_a_page [Ledger],
    ledger_the_last_thousand_records_are_kept [Ledger],
    ledger_runs_outlast_skips [Ledger, SkipsFirst],
}

/// Two reads of a marker may use estimates of the store's time that are this far apart.
const AGE_PRECISION: Duration = Duration::from_millis(10);
/// How many times two clients race.
const RACES: u64 = 125;

pub(super) fn ledger(ctx: &Context) -> Check<(&dyn Ledger, &dyn Ledger)> {
    match (ctx.one.ledger(), ctx.two.ledger()) {
        (Some(one), Some(two)) => Ok((one, two)),
        _ => Err(Failure::new("one client has a ledger and the other has none")),
    }
}

pub(super) fn mark(ctx: &Context, name: &LockName, key: &str) -> Marker {
    Marker {
        kind: MarkerKind::Once,
        name: name.clone(),
        key: key.to_owned(),
        by: "bench/1/c1".to_owned(),
        text: r#"{"exit": 0}"#.to_owned(),
        lasting: ctx.long(),
        age: Duration::ZERO,
    }
}

async fn ledger_a_marker_is_written_once(ctx: &Context) -> Check {
    let (one, two) = ledger(ctx)?;
    let first = mark(ctx, &name("report")?, "2025-06-03");
    ensure!(one.mark(&first).await? == MarkerOutcome::Made, "the first marker must be created");
    let second = Marker { by: "bench/2/c2".to_owned(), text: String::new(), ..first.clone() };
    for ledger in [one, two] {
        let MarkerOutcome::Already(existing) = ledger.mark(&second).await? else {
            return Err(Failure::new("a duplicate marker was created"));
        };
        ensure!(
            existing.by == first.by && existing.text == first.text,
            "the first marker must be kept: {existing:?}"
        );
        ensure!(existing.lasting <= first.lasting, "the marker must report its remaining time: {existing:?}");
    }
    Ok(())
}

async fn ledger_markers_differ_by_kind_name_and_key(ctx: &Context) -> Check {
    let (one, two) = ledger(ctx)?;
    let first = mark(ctx, &name("report")?, "k");
    let others = [
        Marker { kind: MarkerKind::Pause, ..first.clone() },
        Marker { kind: MarkerKind::Overdue, ..first.clone() },
        Marker { name: name("report2")?, ..first.clone() },
        Marker { key: "K".to_owned(), ..first.clone() },
        Marker { key: String::new(), ..first.clone() },
    ];
    one.mark(&first).await?;
    for other in &others {
        ensure!(two.mark(other).await? == MarkerOutcome::Made, "{other:?} must be distinct from {first:?}");
    }
    ensure!(two.markers(MarkerKind::Pause, &first.name).await?.len() == 1, "expected one pause marker");
    ensure!(two.markers(MarkerKind::Once, &first.name).await?.len() == 3, "expected three once markers");
    Ok(())
}

async fn ledger_a_marker_expires(ctx: &Context) -> Check {
    let (one, two) = ledger(ctx)?;
    let short = Marker { lasting: Duration::from_secs(1), ..mark(ctx, &name("report")?, "k") };
    one.mark(&short).await?;
    let again = || async { Ok((two.mark(&short).await? == MarkerOutcome::Made).then_some(())) };
    ctx.eventually("the expiry of a marker", short.lasting, again).await
}

async fn ledger_a_marker_can_be_removed(ctx: &Context) -> Check {
    let (one, two) = ledger(ctx)?;
    let mark = mark(ctx, &name("report")?, "k");
    one.mark(&mark).await?;
    ensure!(two.unmark(mark.kind, &mark.name, &mark.key).await?, "the marker must have existed");
    ensure!(!one.unmark(mark.kind, &mark.name, &mark.key).await?, "the marker must be gone");
    ensure!(one.markers(mark.kind, &mark.name).await?.is_empty(), "the marker must be gone");
    ensure!(two.mark(&mark).await? == MarkerOutcome::Made, "a removed marker can be created again");
    Ok(())
}

/// Races `unmark` against `mark`. A non-atomic read and delete would remove a marker created in between, and
/// report that there was none.
async fn ledger_a_removed_marker_is_reported(ctx: &Context) -> Check {
    let (one, two) = ledger(ctx)?;
    let wanted = mark(ctx, &name("report")?, "k");
    let makes = async {
        let mut made = 0;
        for _ in 0..RACES * crate::seed::scale() {
            made += u32::from(one.mark(&wanted).await? == MarkerOutcome::Made);
        }
        Ok::<_, Failure>(made)
    };
    let takes = async {
        let mut taken = 0;
        for _ in 0..RACES * crate::seed::scale() {
            taken += u32::from(two.unmark(wanted.kind, &wanted.name, &wanted.key).await?);
        }
        Ok::<_, Failure>(taken)
    };
    let (made, taken) = tokio::join!(makes, takes);
    let made = made?;
    let taken = taken? + u32::from(one.unmark(wanted.kind, &wanted.name, &wanted.key).await?);
    ensure!(made == taken, "{made} markers were created and {taken} removed");
    Ok(())
}

async fn ledger_markers_are_read_newest_first(ctx: &Context) -> Check {
    let (one, two) = ledger(ctx)?;
    let name = name("report")?;
    for key in ["b", "a", "c"] {
        one.mark(&mark(ctx, &name, key)).await?;
        ctx.advance(Duration::from_millis(20)).await;
    }
    let marks = two.markers(MarkerKind::Once, &name).await?;
    let keys: Vec<_> = marks.iter().map(|mark| mark.key.as_str()).collect();
    ensure!(keys == ["c", "a", "b"], "newest first: {marks:?}");
    ensure!(marks[0].age < marks[2].age, "markers must report their ages: {marks:?}");
    Ok(())
}

async fn ledger_a_marker_is_read_by_its_key(ctx: &Context) -> Check {
    let (one, two) = ledger(ctx)?;
    let name = name("report")?;
    let read = |key| two.markers_with_key(MarkerKind::Once, &name, key);
    ensure!(read("k").await?.is_empty(), "a lock without markers must have none for a key");
    let keys = ["k", "K", "k ", "k/1", "k%", "", "ключ"];
    for key in keys {
        one.mark(&Marker { text: format!("of {key}"), ..mark(ctx, &name, key) }).await?;
    }
    one.mark(&Marker { kind: MarkerKind::Overdue, ..mark(ctx, &name, "other kind") }).await?;
    ctx.advance(Duration::from_millis(20)).await;
    let listed = two.markers(MarkerKind::Once, &name).await?;
    for key in keys {
        let found = read(key).await?;
        let ([found], Some(listed)) = (&found[..], listed.iter().find(|marker| marker.key == key)) else {
            return Err(Failure::new(format!("expected one marker for {key:?}: {found:?}")));
        };
        let expected = Marker { age: found.age, lasting: found.lasting, ..listed.clone() };
        ensure!(*found == expected, "{found:?} must be the listed marker {listed:?}");
        ensure!(
            found.age + AGE_PRECISION >= listed.age && found.lasting <= listed.lasting + AGE_PRECISION,
            "{found:?} must be no younger than {listed:?}, which was read before"
        );
    }
    one.unmark(MarkerKind::Once, &name, "k").await?;
    for key in ["k", "k/", "other kind"] {
        ensure!(read(key).await?.is_empty(), "expected no marker for {key:?}");
    }
    Ok(())
}

async fn ledger_an_expired_marker_is_not_read_by_its_key(ctx: &Context) -> Check {
    let (one, two) = ledger(ctx)?;
    let name = name("report")?;
    let short = Marker { lasting: Duration::from_secs(1), ..mark(ctx, &name, "k") };
    one.mark(&mark(ctx, &name, "stays")).await?;
    one.mark(&short).await?;
    let gone = || async { Ok(two.markers_with_key(short.kind, &name, "k").await?.is_empty().then_some(())) };
    ctx.eventually("the expiry of a marker", short.lasting, gone).await
}

async fn ledger_markers_are_not_locks(ctx: &Context) -> Check {
    let (one, _) = ledger(ctx)?;
    let name = name("report")?;
    one.mark(&mark(ctx, &name, "k")).await?;
    ensure!(ctx.two.list("", None).await?.is_empty(), "a marker must not be listed as a lock");
    ctx.two.is_free(&name).await?;
    ctx.two.granted(&ctx.attempt(&name)).await?;
    Ok(())
}

fn record(name: &LockName, text: String) -> Record {
    let by = "bench/1/c1".to_owned();
    Record { kind: RecordKind::Run, name: name.clone(), by, text, age: Duration::ZERO }
}

async fn ledger_records_are_read_in_their_order(ctx: &Context) -> Check {
    let (one, two) = ledger(ctx)?;
    let a = name("a")?;
    let b = name("b")?;
    let mut ids = Vec::new();
    for number in 0..6 {
        let (name, writer) = if number % 2 == 0 { (&a, one) } else { (&b, two) };
        ids.push(writer.record(&record(name, format!("{{\"n\": {number}}}"))).await?);
    }
    ensure!(
        ids.is_sorted() && ids[0] > RecordId::default(),
        "record ids must be positive and increasing: {ids:?}"
    );
    let all = two.records(None, RecordId::default(), 100).await?;
    ensure!(all.iter().map(|(id, _)| *id).eq(ids.iter().copied()), "oldest first: {all:?}");
    ensure!(
        all[3].1.text == r#"{"n": 3}"# && all[3].1.name == b,
        "the record must be unchanged: {:?}",
        all[3]
    );
    let of_a = one.records(Some(&a), ids[0], 100).await?;
    ensure!(of_a.iter().map(|(id, _)| *id).eq([ids[2], ids[4]]), "expected the later records of a: {of_a:?}");
    let none = one.records(None, ids[5], 100).await?;
    ensure!(none.is_empty(), "nothing after the last: {none:?}");
    Ok(())
}

async fn ledger_the_newest_records_of_a_page(ctx: &Context) -> Check {
    let (one, two) = ledger(ctx)?;
    let name = name("a")?;
    let mut ids = Vec::new();
    for number in 0..5 {
        ids.push(one.record(&record(&name, number.to_string())).await?);
    }
    let page = two.records(Some(&name), RecordId::default(), 2).await?;
    ensure!(page.iter().map(|(id, _)| *id).eq([ids[3], ids[4]]), "the two newest, oldest first: {page:?}");
    Ok(())
}

async fn ledger_the_last_thousand_records_are_kept(ctx: &Context) -> Check {
    let (one, two) = ledger(ctx)?;
    let busy = name("busy")?;
    let quiet = name("quiet")?;
    one.record(&record(&quiet, "kept".to_owned())).await?;
    for number in 0..1010 {
        // The newest records are kept even if they are the only skips.
        let kind = if number < 910 { RecordKind::Run } else { RecordKind::Skip };
        one.record(&Record { kind, ..record(&busy, number.to_string()) }).await?;
        ctx.note_progress();
    }
    let kept = two.records(Some(&busy), RecordId::default(), 5000).await?;
    let kept: Vec<usize> = kept.iter().filter_map(|(_, record)| record.text.parse().ok()).collect();
    ensure!(kept.ends_with(&Vec::from_iter(10..1010)), "the last thousand must be kept: {kept:?}");
    let quiet = two.records(Some(&quiet), RecordId::default(), 5000).await?;
    ensure!(quiet.len() == 1, "a busy lock must evict only its own records: {quiet:?}");
    Ok(())
}

async fn ledger_runs_outlast_skips(ctx: &Context) -> Check {
    let (one, two) = ledger(ctx)?;
    let name = name("busy")?;
    let kind_of = |number: usize| match number {
        0 | 1 | 50 | 1020 => RecordKind::Run,
        2 => RecordKind::Event,
        _ => RecordKind::Skip,
    };
    for number in 0..1110 {
        one.record(&Record { kind: kind_of(number), ..record(&name, number.to_string()) }).await?;
        ctx.note_progress();
        // Some stores trim in batches, so look before, between and after two of them.
        if ![1005, 1098, 1109].contains(&number) {
            continue;
        }
        // Readers ask for no more than this.
        let kept = two.records(Some(&name), RecordId::default(), Record::MAX_PER_LOCK.into()).await?;
        let kept: Vec<usize> = kept.iter().filter_map(|(_, record)| record.text.parse().ok()).collect();
        ensure!(kept.len() >= 900, "only {} records are kept", kept.len());
        let is_skip = |number: usize| kind_of(number) == RecordKind::Skip;
        let oldest_skip = kept.iter().copied().find(|number| is_skip(*number)).unwrap_or(0);
        let expected = (0..=number).filter(|number| !is_skip(*number) || *number >= oldest_skip);
        ensure!(expected.eq(kept.iter().copied()), "only the oldest skips may be removed: {kept:?}");
    }
    Ok(())
}
