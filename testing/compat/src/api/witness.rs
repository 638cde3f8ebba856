//! `leasehold_witness`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use std::ffi::OsString;
use std::fmt::Debug;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use leasehold::{Lease, Leasehold, Observer};
use leasehold_conformance::{Check, Record, Report};
use leasehold_core::{BootTime, Clock, LockName, Token};
use leasehold_witness::{Books, Fence, Fighter, Ground, Pen, Read, Trouble};
use leasehold_witness::contender::{Diary, Part};
use leasehold_witness::fight::{Fight, Fought};

fn call_after_deaths(history: &[Record]) -> Vec<Duration> { leasehold_witness::handover::after_deaths(history) }

fn books_literal(accepted: u64, refused: u64, lost: u64, lost_open: u64) -> Books { Books { accepted, refused, lost, lost_open } }
implements!(Books: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + Copy + PartialEq + Eq + Default);

implements!(Diary: Send + Sync + Unpin + Debug + Observer);

fn fence_new(names: usize) -> Fence { Fence::new(names) }
fn fence_read(this: &Fence, name: usize, token: Token) -> Read { Fence::read(this, name, token) }
fn fence_write(this: &Fence, name: usize, token: Token, read: Read, new: u64) { Fence::write(this, name, token, read, new) }
fn fence_books(this: &Fence) -> Books { Fence::books(this) }
implements!(Fence: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug);

fn fight_literal(name: String, processes: u32, lasting: Duration, ttl: Duration, hold: Duration, rest: Duration, fair: bool, disturbed: bool, patient: bool, calm: Duration, seed: u64) -> Fight { Fight { name, processes, lasting, ttl, hold, rest, fair, disturbed, patient, calm, seed } }
fn fight_most_after_death(this: &Fight) -> Duration { Fight::most_after_death(this) }
implements!(Fight: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone);

fn call_fight(fight: &Fight, client: &Leasehold, folder: &Path, command: &dyn Fn(&Part) -> tokio::process::Command) -> impl Future<Output = Result<Fought, Trouble>> { leasehold_witness::fight::fight(fight, client, folder, command) }

fn fighter_fields(this: &Fighter) {
    let _: &Arc<Pen> = &this.pen;
}
fn fighter_new(number: usize, ground: Arc<Ground>, seed: u64, pen: Pen) -> Arc<Fighter> { Fighter::new(number, ground, seed, pen) }
fn fighter_fight(this: &Fighter, client: &Leasehold) -> impl Future<Output = Check> + Send { Fighter::fight(this, client) }
implements!(Fighter: Send + Sync + Unpin + Debug);

fn fought_literal(history: Vec<Record>, kills: u32, freezes: u32, starved: Duration, orphans: usize) -> Fought { Fought { history, kills, freezes, starved, orphans } }
fn fought_judge(this: &Fought, report: &Report, fight: &Fight) -> Result<(), Trouble> { Fought::judge(this, report, fight) }
implements!(Fought: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug);

fn ground_literal(names: Vec<&'static str>, keepers: usize, ttl: Duration, fence: Fence, stop: tokio::sync::watch::Sender<bool>) -> Ground { Ground { names, keepers, ttl, fence, stop } }
fn ground_new(names: &[&'static str], keepers: usize, ttl: Duration) -> Arc<Ground> { Ground::new(names, keepers, ttl) }
implements!(Ground: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug);

fn call_handovers(history: &[Record]) -> Vec<Duration> { leasehold_witness::handover::handovers(history) }

fn part_literal(name: String, history: PathBuf, process: u32, ttl_ms: u64, until_ns: u64, hold_us: u64, rest_us: u64, fair: bool, patient: bool, seed: u64) -> Part { Part { name, history, process, ttl_ms, until_ns, hold_us, rest_us, fair, patient, seed } }
fn part_words(this: &Part) -> Vec<OsString> { Part::words(this) }
fn part_fight(this: &Part, open: impl AsyncFn(Arc<Diary>) -> Result<Leasehold, Trouble>) -> impl Future<Output = Result<(), Trouble>> { Part::fight(this, open) }
fn part_fight_is_send(this: &Part) -> impl Future<Output = Result<(), Trouble>> + Send { Part::fight(this, async |_| unreachable!()) }
implements!(Part: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug + Clone + clap::FromArgMatches + clap::Args);

fn pen_new(process: u32) -> Pen { Pen::new(process) }
fn pen_by(clock: Clock, pace: f64, process: u32) -> Pen { Pen::by(clock, pace, process) }
fn pen_asks(this: &Pen, name: &LockName) { Pen::asks(this, name) }
fn pen_gives_up(this: &Pen) { Pen::gives_up(this) }
fn pen_got(this: &Pen, lease: &Lease) { Pen::got(this, lease) }
fn pen_loses(this: &Pen) { Pen::loses(this) }
fn pen_gives_back(this: &Pen) -> bool { Pen::gives_back(this) }
fn pen_given_back(this: &Pen) { Pen::given_back(this) }
fn pen_granted_after(this: &Pen, moment: BootTime) -> Option<Duration> { Pen::granted_after(this, moment) }
fn pen_endangered(this: &Pen) -> u64 { Pen::endangered(this) }
fn pen_take(this: &Pen) -> Vec<Record> { Pen::take(this) }
implements!(Pen: Send + Sync + Unpin + Debug + Observer);

fn call_quantile(sorted: &[Duration], share: f64) -> Duration { leasehold_witness::handover::quantile(sorted, share) }

implements!(Read: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe + Debug);

same_type!(Trouble, Box<dyn std::error::Error + Send + Sync>);
