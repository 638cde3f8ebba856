//! `leasehold_fence`.
#![cfg_attr(rustfmt, rustfmt::skip)]

use leasehold_fence::mysql::{HIGHEST_TOKEN, KEEP_LEASE, SHOW_TOKEN, TABLE};
use leasehold_fence::redis::{SCRIPT, STALE_TOKEN};

fn call_fence_key(name: &str) -> String { leasehold_fence::redis::fence_key(name) }

const _: &str = HIGHEST_TOKEN;

const _: &str = KEEP_LEASE;

const _: &str = leasehold_fence::postgres::KEEP_LEASE;

const _: &str = SCRIPT;

const _: &str = SHOW_TOKEN;

const _: &str = leasehold_fence::postgres::SHOW_TOKEN;

const _: &str = leasehold_fence::sqlite::SHOW_TOKEN;

const _: &str = STALE_TOKEN;

const _: &str = TABLE;

const _: &str = leasehold_fence::postgres::TABLE;

const _: &str = leasehold_fence::sqlite::TABLE;
