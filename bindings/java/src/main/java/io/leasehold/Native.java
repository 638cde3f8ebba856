package io.leasehold;

/** The functions of the native library. Each takes a handle and a {@link Request}, and returns a {@link Reply}. */
final class Native {
    /** Stands in for the handle of a function that needs none. */
    static final long NO_HANDLE = 0;

    private Native() {
    }

    /** One of the functions below. */
    @FunctionalInterface
    interface Function {
        byte[] apply(long handle, byte[] request);
    }

    /** Runs a function, and throws its error. */
    static Reply invoke(Function function, long handle, Request request) {
        return new Reply(function.apply(handle, request.bytes())).orThrow();
    }

    static Reply invoke(Function function, long handle) {
        return invoke(function, handle, new Request());
    }

    static native byte[] version(long handle, byte[] request);

    static native byte[] connect(long handle, byte[] request);

    static native byte[] close(long handle, byte[] request);

    static native byte[] forgetClient(long handle, byte[] request);

    static native byte[] clientStopped(long handle, byte[] request);

    static native byte[] flushBeforeExit(long handle, byte[] request);

    static native byte[] newPasswordSource(long handle, byte[] request);

    static native byte[] answerPassword(long handle, byte[] request);

    static native byte[] namespace(long handle, byte[] request);

    static native byte[] sharesShedLockTable(long handle, byte[] request);

    static native byte[] shedLockNeedsUtc(long handle, byte[] request);

    static native byte[] urlPrefix(long handle, byte[] request);

    static native byte[] takeMetrics(long handle, byte[] request);

    static native byte[] reset(long handle, byte[] request);

    static native byte[] inspect(long handle, byte[] request);

    static native byte[] list(long handle, byte[] request);

    static native byte[] breakLease(long handle, byte[] request);

    static native byte[] acquire(long handle, byte[] request);

    static native byte[] check(long handle, byte[] request);

    static native byte[] setDeadline(long handle, byte[] request);

    static native byte[] waiveAtLeast(long handle, byte[] request);

    static native byte[] ensure(long handle, byte[] request);

    static native byte[] confirmLease(long handle, byte[] request);

    static native byte[] renew(long handle, byte[] request);

    static native byte[] downgrade(long handle, byte[] request);

    static native byte[] lost(long handle, byte[] request);

    static native byte[] release(long handle, byte[] request);

    static native byte[] discard(long handle, byte[] request);

    static native byte[] forgetLease(long handle, byte[] request);

    static native byte[] beginJob(long handle, byte[] request);

    static native byte[] beginJobIn(long handle, byte[] request);

    static native byte[] beginJobAfter(long handle, byte[] request);

    static native byte[] setFailureReason(long handle, byte[] request);

    static native byte[] endJob(long handle, byte[] request);

    static native byte[] hurryJobEnd(long handle, byte[] request);

    static native byte[] forgetJob(long handle, byte[] request);

    static native byte[] zoneInsteadOf(long handle, byte[] request);

    static native byte[] newSchedule(long handle, byte[] request);

    static native byte[] nextRun(long handle, byte[] request);

    static native byte[] checkSchedule(long handle, byte[] request);

    static native byte[] stopSchedule(long handle, byte[] request);

    static native byte[] firingsAfter(long handle, byte[] request);

    static native byte[] beginIdempotent(long handle, byte[] request);

    static native byte[] beginIdempotentIn(long handle, byte[] request);

    static native byte[] continueLookup(long handle, byte[] request);

    static native byte[] endLookup(long handle, byte[] request);

    static native byte[] endIdempotent(long handle, byte[] request);

    static native byte[] refuseReplay(long handle, byte[] request);

    static native byte[] forgetIdempotent(long handle, byte[] request);

    static native byte[] checkKey(long handle, byte[] request);

    static native byte[] report(long handle, byte[] request);

    static native byte[] strictByDefault(long handle, byte[] request);

    static native byte[] isForever(long handle, byte[] request);

    static native byte[] campaign(long handle, byte[] request);

    static native byte[] leader(long handle, byte[] request);

    static native byte[] checkTerm(long handle, byte[] request);

    static native byte[] termEnding(long handle, byte[] request);

    static native byte[] resign(long handle, byte[] request);

    static native byte[] fenceStatements(long handle, byte[] request);

    static native byte[] newTransaction(long handle, byte[] request);

    static native byte[] nestTransaction(long handle, byte[] request);

    static native byte[] newSweep(long handle, byte[] request);

    static native byte[] newLookupTransaction(long handle, byte[] request);

    static native byte[] newForget(long handle, byte[] request);

    static native byte[] keepLease(long handle, byte[] request);

    static native byte[] hasSnapshot(long handle, byte[] request);

    static native byte[] connectionWait(long handle, byte[] request);

    static native byte[] refuseConnection(long handle, byte[] request);

    static native byte[] startPhase(long handle, byte[] request);

    static native byte[] resumePhase(long handle, byte[] request);

    static native byte[] awaitPhase(long handle, byte[] request);

    static native byte[] endTransaction(long handle, byte[] request);

    static native byte[] databaseSql(long handle, byte[] request);

    static native byte[] sqlEffects(long handle, byte[] request);

    static native byte[] newKeptLocks(long handle, byte[] request);

    static native byte[] freeKeptLocks(long handle, byte[] request);

    static native byte[] waitLimit(long handle, byte[] request);

    static native byte[] enterBlock(long handle, byte[] request);

    static native byte[] blockAcquired(long handle, byte[] request);

    static native byte[] adoptLease(long handle, byte[] request);

    static native byte[] leasesOfBlock(long handle, byte[] request);

    static native byte[] keepBlock(long handle, byte[] request);

    static native byte[] forgetKeptLease(long handle, byte[] request);

    static native byte[] leaveBlock(long handle, byte[] request);

    static native byte[] endKeeping(long handle, byte[] request);

    static native byte[] isBehindOwnFence(long handle, byte[] request);

    static native byte[] refuseOtherConnection(long handle, byte[] request);

    static native byte[] poll(long handle, byte[] request);

    static native byte[] block(long handle, byte[] request);

    static native byte[] cancel(long handle, byte[] request);

    static native byte[] nextWoken(long handle, byte[] request);

    static native byte[] interruptDispatcher(long handle, byte[] request);

    static native byte[] setLogLevel(long handle, byte[] request);

    static native byte[] awaitLogRecords(long handle, byte[] request);

    static native byte[] interruptLog(long handle, byte[] request);

    static native byte[] takeLogRecords(long handle, byte[] request);
}
