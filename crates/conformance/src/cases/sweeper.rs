//! Sweeping and pruning. A ledger without a sweeper has nothing to get wrong.

use std::time::Duration;

use leasehold_core::{Ledger, LockName, Marker, MarkerKind, Record, RecordId, RecordKind, Sweeper};

use crate::context::{Context, name};
use crate::{Check, ensure};

super::cases! {
    ledger_a_sweep_removes_only_expired_markers [Ledger],
    ledger_pruning_removes_only_old_records [Ledger],
}

/// Longer than the resolution of any store's ages.
const GAP: Duration = Duration::from_secs(3);

fn sweeper(ctx: &Context) -> Option<(&dyn Ledger, &dyn Sweeper)> {
    Some((ctx.one.ledger()?, ctx.two.ledger()?.sweeper()?))
}

async fn sweep(sweeper: &dyn Sweeper, dry_run: bool) -> Check<u64> {
    let mut position = Some("a position of another store".to_owned());
    let mut removed = 0;
    while let Some(from) = position {
        let step = sweeper.sweep(&from, dry_run).await?;
        position = step.next;
        removed += step.removed;
    }
    Ok(removed)
}

async fn ledger_a_sweep_removes_only_expired_markers(ctx: &Context) -> Check {
    let Some((ledger, sweeper)) = sweeper(ctx).filter(|(_, sweeper)| sweeper.needs_sweeping()) else {
        return Ok(());
    };
    let live = Marker {
        kind: MarkerKind::Once,
        name: name("a")?,
        key: "live".to_owned(),
        by: String::new(),
        text: String::new(),
        lasting: ctx.long(),
        age: Duration::ZERO,
    };
    ledger.mark(&live).await?;
    for (kind, lock) in [(MarkerKind::Once, "a"), (MarkerKind::Once, "b/c"), (MarkerKind::Pause, "a")] {
        ledger
            .mark(&Marker { kind, name: name(lock)?, key: String::new(), lasting: GAP / 3, ..live.clone() })
            .await?;
    }
    ctx.advance(GAP).await;
    let counts = [sweep(sweeper, true).await?, sweep(sweeper, false).await?, sweep(sweeper, true).await?];
    ensure!(counts == [3, 3, 0], "a dry run, a sweep and a dry run must count 3, 3 and 0: {counts:?}");
    let left = ledger.markers(live.kind, &live.name).await?;
    ensure!(left.len() == 1 && left[0].key == live.key, "the live marker must stay: {left:?}");
    Ok(())
}

async fn old_locks(sweeper: &dyn Sweeper, age: Duration) -> Check<Vec<LockName>> {
    let mut position = Some(String::new());
    let mut names = Vec::new();
    while let Some(from) = position {
        let (page, next) = sweeper.old_records(age, &from).await?;
        names.extend(page);
        position = next;
    }
    names.sort_unstable();
    names.dedup();
    Ok(names)
}

async fn ledger_pruning_removes_only_old_records(ctx: &Context) -> Check {
    let Some((ledger, sweeper)) = sweeper(ctx) else { return Ok(()) };
    let write = async |name: &LockName| {
        let by = "bench/1/c1".to_owned();
        let text = "{}".to_owned();
        let age = Duration::ZERO;
        ledger.record(&Record { kind: RecordKind::Run, name: name.clone(), by, text, age }).await
    };
    let names = [name("a")?, name("b/c")?];
    // More than one page.
    for _ in 0..260 {
        write(&names[0]).await?;
    }
    write(&names[1]).await?;
    ctx.advance(GAP).await;
    let none = old_locks(sweeper, 1000 * GAP).await?;
    ensure!(none.is_empty(), "no record is that old: {none:?}");
    let found = old_locks(sweeper, GAP / 3).await?;
    ensure!(found == names, "both locks have old records: {found:?}");
    let locks = [(names[0].clone(), GAP / 3), (names[1].clone(), 1000 * GAP)];
    let newest = write(&names[1]).await?;
    let counts = [sweeper.remove_records(&locks, true).await?, sweeper.remove_records(&locks, false).await?];
    ensure!(counts == [260, 260], "a dry run and a removal must both count 260: {counts:?}");
    let left = ledger.records(None, RecordId::default(), 1000).await?;
    ensure!(
        left.len() == 2 && left.iter().all(|(_, it)| it.name == names[1]),
        "only younger records stay: {left:?}"
    );
    sweeper.remove_records(&[(names[1].clone(), Duration::ZERO)], false).await?;
    // A quorum takes its ids from the clock.
    ctx.advance(GAP / 30).await;
    ensure!(write(&names[0]).await? > newest, "ids must still increase once all records are gone");
    Ok(())
}
