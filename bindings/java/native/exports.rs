//! The native methods of `io.leasehold.Native`. Each takes a handle and a request, and returns a reply.
#![expect(unsafe_code, reason = "the JVM finds native methods by their unmangled names")]

use std::ffi::c_void;

use jni::EnvUnowned;
use jni::errors::ThrowRuntimeExAndDefault;
use jni::objects::{JByteArray, JClass};
use jni::sys::{JNI_VERSION_1_8, JavaVM, jint, jlong};
use leasehold_native::operation::{self, Operation};
use leasehold_native::{
    call, client, db, election, idempotent, job, kept, lease, log, lookup, meter, mistakes, parse, password,
    schedule, sql,
};

use crate::{fence, sys};

const OWN_HOLDER_HINT: &str =
    "if this is the same thread, reuse its lease or use reentrant(); otherwise wait longer";

fn invoke<'local>(
    mut env: EnvUnowned<'local>,
    handle: jlong,
    request: &JByteArray<'local>,
    operation: Operation,
) -> JByteArray<'local> {
    env.with_env(|env| {
        let request = env.convert_byte_array(request)?;
        let reply = operation::run(operation, handle, &request, OWN_HOLDER_HINT);
        env.byte_array_from_slice(reply.bytes())
    })
    .resolve::<ThrowRuntimeExAndDefault>()
}

// SAFETY: the JVM looks this name up in each library by itself, and calls it with this signature.
#[unsafe(no_mangle)]
extern "system" fn JNI_OnLoad(_: *mut JavaVM, _: *mut c_void) -> jint {
    sys::stay_loaded();
    JNI_VERSION_1_8
}

macro_rules! export {
    ($($symbol:ident => $operation:path,)+) => {$(
        // SAFETY: the prefix makes the name unique, and the signature is that of the Java method.
        #[unsafe(no_mangle)]
        extern "system" fn $symbol<'local>(
            env: EnvUnowned<'local>,
            _: JClass<'local>,
            handle: jlong,
            request: JByteArray<'local>,
        ) -> JByteArray<'local> {
            invoke(env, handle, &request, $operation)
        }
    )+};
}

export! {
    Java_io_leasehold_Native_version => client::version,
    Java_io_leasehold_Native_connect => client::connect,
    Java_io_leasehold_Native_close => client::close,
    Java_io_leasehold_Native_forgetClient => client::forget,
    Java_io_leasehold_Native_clientStopped => client::stopped,
    Java_io_leasehold_Native_flushBeforeExit => client::flush_before_exit,
    Java_io_leasehold_Native_newPasswordSource => password::new_source,
    Java_io_leasehold_Native_answerPassword => password::answer,
    Java_io_leasehold_Native_namespace => client::namespace,
    Java_io_leasehold_Native_sharesShedLockTable => client::shares_shedlock_table,
    Java_io_leasehold_Native_shedLockNeedsUtc => client::shedlock_table_needs_utc,
    Java_io_leasehold_Native_urlPrefix => client::url_prefix,
    Java_io_leasehold_Native_takeMetrics => meter::take,
    Java_io_leasehold_Native_inspect => client::inspect,
    Java_io_leasehold_Native_list => client::list,
    Java_io_leasehold_Native_reset => client::reset,
    Java_io_leasehold_Native_breakLease => client::break_lease,
    Java_io_leasehold_Native_acquire => lease::acquire,
    Java_io_leasehold_Native_check => lease::check,
    Java_io_leasehold_Native_setDeadline => lease::set_deadline,
    Java_io_leasehold_Native_waiveAtLeast => lease::waive_at_least,
    Java_io_leasehold_Native_ensure => lease::ensure,
    Java_io_leasehold_Native_confirmLease => lease::confirm,
    Java_io_leasehold_Native_renew => lease::renew,
    Java_io_leasehold_Native_downgrade => lease::downgrade,
    Java_io_leasehold_Native_lost => lease::lost,
    Java_io_leasehold_Native_release => lease::release,
    Java_io_leasehold_Native_discard => lease::discard,
    Java_io_leasehold_Native_forgetLease => lease::forget,
    Java_io_leasehold_Native_beginJob => job::begin,
    Java_io_leasehold_Native_beginJobIn => job::begin_in,
    Java_io_leasehold_Native_beginJobAfter => job::begin_after,
    Java_io_leasehold_Native_setFailureReason => job::set_failure_reason,
    Java_io_leasehold_Native_endJob => job::end,
    Java_io_leasehold_Native_hurryJobEnd => job::hurry_end,
    Java_io_leasehold_Native_forgetJob => job::forget,
    Java_io_leasehold_Native_zoneInsteadOf => job::zone_instead_of,
    Java_io_leasehold_Native_newSchedule => schedule::new,
    Java_io_leasehold_Native_checkSchedule => schedule::check,
    Java_io_leasehold_Native_nextRun => schedule::next_run,
    Java_io_leasehold_Native_stopSchedule => schedule::stop,
    Java_io_leasehold_Native_firingsAfter => schedule::firings_after,
    Java_io_leasehold_Native_beginIdempotent => idempotent::begin,
    Java_io_leasehold_Native_endIdempotent => idempotent::end,
    Java_io_leasehold_Native_refuseReplay => idempotent::refuse_replay,
    Java_io_leasehold_Native_forgetIdempotent => idempotent::forget,
    Java_io_leasehold_Native_checkKey => mistakes::check_key,
    Java_io_leasehold_Native_report => mistakes::report,
    Java_io_leasehold_Native_strictByDefault => mistakes::strict_by_default,
    Java_io_leasehold_Native_isForever => parse::is_forever,
    Java_io_leasehold_Native_newTransaction => db::new,
    Java_io_leasehold_Native_nestTransaction => db::nest,
    Java_io_leasehold_Native_newSweep => db::new_sweep,
    Java_io_leasehold_Native_startPhase => db::start,
    Java_io_leasehold_Native_resumePhase => db::resume,
    Java_io_leasehold_Native_awaitPhase => db::wait,
    Java_io_leasehold_Native_endTransaction => db::end,
    Java_io_leasehold_Native_databaseSql => db::sql,
    Java_io_leasehold_Native_sqlEffects => sql::effects,
    Java_io_leasehold_Native_beginIdempotentIn => idempotent::begin_in,
    Java_io_leasehold_Native_continueLookup => lookup::go_on,
    Java_io_leasehold_Native_endLookup => lookup::end,
    Java_io_leasehold_Native_newLookupTransaction => db::new_lookup,
    Java_io_leasehold_Native_newForget => db::new_forget,
    Java_io_leasehold_Native_keepLease => db::keep,
    Java_io_leasehold_Native_hasSnapshot => db::has_snapshot,
    Java_io_leasehold_Native_connectionWait => db::connection_wait,
    Java_io_leasehold_Native_refuseConnection => db::refuse_connection,
    Java_io_leasehold_Native_newKeptLocks => kept::new,
    Java_io_leasehold_Native_freeKeptLocks => kept::free,
    Java_io_leasehold_Native_waitLimit => kept::wait_limit,
    Java_io_leasehold_Native_enterBlock => kept::enter,
    Java_io_leasehold_Native_blockAcquired => kept::acquired,
    Java_io_leasehold_Native_adoptLease => kept::adopt,
    Java_io_leasehold_Native_leasesOfBlock => kept::leases_of,
    Java_io_leasehold_Native_keepBlock => kept::keep,
    Java_io_leasehold_Native_forgetKeptLease => kept::forget,
    Java_io_leasehold_Native_leaveBlock => kept::leave,
    Java_io_leasehold_Native_endKeeping => kept::end,
    Java_io_leasehold_Native_isBehindOwnFence => kept::is_behind_own_fence,
    Java_io_leasehold_Native_refuseOtherConnection => kept::refuse_other_connection,
    Java_io_leasehold_Native_campaign => election::campaign,
    Java_io_leasehold_Native_leader => election::leader,
    Java_io_leasehold_Native_checkTerm => election::check,
    Java_io_leasehold_Native_termEnding => election::ending,
    Java_io_leasehold_Native_resign => election::resign,
    Java_io_leasehold_Native_fenceStatements => fence::statements,
    Java_io_leasehold_Native_poll => call::poll,
    Java_io_leasehold_Native_block => call::block,
    Java_io_leasehold_Native_cancel => call::cancel,
    Java_io_leasehold_Native_nextWoken => call::next_woken,
    Java_io_leasehold_Native_interruptDispatcher => call::interrupt,
    Java_io_leasehold_Native_setLogLevel => log::set_level,
    Java_io_leasehold_Native_awaitLogRecords => log::await_records,
    Java_io_leasehold_Native_interruptLog => log::interrupt,
    Java_io_leasehold_Native_takeLogRecords => log::take_records,
}
