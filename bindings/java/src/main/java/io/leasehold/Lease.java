package io.leasehold;

import java.lang.System.Logger.Level;
import java.time.Duration;
import java.util.Collections;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Consumer;

/**
 * A held lock, or the locks of {@link Leasehold#lockAll}. It is renewed on a native thread until it is released or
 * lost. Any thread may release it. Neither the garbage collector nor {@link Leasehold#close()} ends it.
 *
 * <p>An open transaction {@linkplain LeaseLock keeps} an exclusive lease. Its release then returns at once, and takes
 * effect when that transaction ends.
 *
 * <p>To limit a lease that nobody may release, use {@link LeaseLock#maxHold} or {@link #setDeadline}. If a lease is
 * lost before the call that acquires it returns or its future completes, that call throws {@link LeaseLostException};
 * an election campaigns again instead.
 */
public final class Lease implements AutoCloseable {
    /** Orders a release before the next acquire in the Java memory model, which cannot see the store. */
    private static final AtomicLong HANDOFFS = new AtomicLong();

    private final Map<String, Long> tokens;
    /** Each name in {@code tokens}, and the same with its namespace. */
    private final Map<String, String> fullNames;
    private final List<LiveLeases.Key> keys;
    private final long handle;
    private final boolean isStrict;
    /** The engine's grants: this lease itself, unless it is made of leases that transactions keep. */
    private final List<Lease> parts;
    private final AtomicBoolean isReleased = new AtomicBoolean();
    /** A loss that the release has found. The engine's own watch ends when the release begins. */
    private final CompletableFuture<LeaseLostException> lateLoss = new CompletableFuture<>();
    /** Set if the application must end this lease itself. */
    private volatile Grant grant;
    /** Set if this lease is made of others, or if a transaction has been asked to keep it. */
    private volatile KeptLocks.Block block;
    private volatile boolean hasDeadline;
    /** Whether a job releases this lease when its work has returned, and with which cooldown. */
    private volatile boolean isReleaseDeferred;
    private volatile Duration deferredCooldown;
    /** Whether a transaction releases this lease when it ends. */
    private volatile boolean isKept;
    /** The lock, if the transactions that this lease is used in must keep it, and its holder has not released it. */
    private volatile LeaseLock keepable;
    private volatile boolean hasCommitted;
    private volatile boolean isSettled;

    private Lease(Reply reply) {
        Map<String, Long> read = new LinkedHashMap<>();
        for (long left = reply.number(); left > 0; left--) {
            read.put(reply.text(), reply.number());
        }
        tokens = Collections.unmodifiableMap(read);
        fullNames = new HashMap<>();
        for (String name : read.keySet()) {
            fullNames.put(name, reply.namespace().addTo(name));
        }
        keys = read.entrySet().stream().map(it -> new LiveLeases.Key(it.getKey(), it.getValue())).toList();
        handle = reply.number();
        isStrict = reply.isStrict();
        parts = List.of(this);
        HANDOFFS.incrementAndGet();
    }

    private Lease(Map<String, Lease> byName, KeptLocks.Block block) {
        Map<String, Long> chosen = new LinkedHashMap<>();
        byName.forEach((name, part) -> chosen.put(name, part.tokens.get(name)));
        tokens = Collections.unmodifiableMap(chosen);
        fullNames = new HashMap<>();
        byName.forEach((name, part) -> fullNames.put(name, part.fullNames.get(name)));
        keys = List.of();
        parts = byName.values().stream().distinct().toList();
        handle = parts.get(0).handle;
        isStrict = parts.get(0).isStrict;
        this.block = block;
    }

    /** Returns a lease for some names of other leases. Its release releases those, and then leaves the block. */
    static Lease madeOf(List<String> names, List<Lease> parts, KeptLocks.Block block) {
        Map<String, Lease> byName = new TreeMap<>();
        for (Lease part : parts) {
            names.stream().filter(part.tokens::containsKey).forEach(name -> byName.put(name, part));
        }
        return new Lease(byName, block);
    }

    /**
     * Reads a grant on the thread that will pass it to the application. A pause of the JVM or a change of threads may
     * have come between, so this fails if the lease has already ended.
     */
    static Lease receive(Reply reply) {
        Lease lease = new Lease(reply);
        try {
            lease.check();
        } catch (LeaseLostException lost) {
            lease.discard();
            throw lost;
        }
        LiveLeases.add(lease.keys, lease);
        return lease;
    }

    boolean hasFullName(String fullName) {
        return fullNames.containsValue(fullName);
    }

    /** Releases the grant of an unread reply to an acquire or a job, if it has one. */
    static void discardUnread(Reply reply) {
        if (Acquired.read(reply) == Acquired.LEASE) {
            new Lease(reply).discard();
        }
    }

    /** {@return the lock's name, without a namespace; of several locks, the first} */
    public String name() {
        return tokens.keySet().iterator().next();
    }

    /** {@return the fencing token of <code>name()</code>, even if the lease is lost} */
    public long token() {
        return tokens.values().iterator().next();
    }

    /** {@return the fencing token of each lock, in name order} */
    public Map<String, Long> tokens() {
        return tokens;
    }

    /**
     * Returns the token for each name with its namespace, as Rust has it, and without, as stored rows may have it.
     * They are sorted, so that two transactions cannot deadlock.
     */
    Map<String, Long> fences() {
        Map<String, Long> fences = new TreeMap<>(tokens);
        tokens.forEach((name, token) -> fences.put(fullNames.get(name), token));
        return fences;
    }

    /**
     * Checks the lease against the local clock, without a request. Call it before each write.
     *
     * @return the fencing token
     * @throws LeaseLostException if the lease is lost or released
     */
    public long check() {
        for (Lease part : parts) {
            Native.invoke(Native::check, part.handle);
        }
        return token();
    }

    /** {@return whether the lease is still held} */
    public boolean isValid() {
        return !remaining().isZero();
    }

    /** {@return how long the lease lasts if no further renewal succeeds, or zero if it has ended} */
    public Duration remaining() {
        try {
            return Collections.min(
                    parts.stream().map(part -> Native.invoke(Native::check, part.handle).duration()).toList());
        } catch (LeaseLostException lost) {
            return Duration.ZERO;
        }
    }

    /**
     * Renews the lease now if it has less time left than a step of work needs.
     *
     * @param validity the time needed, which must be less than the TTL
     * @throws LeaseLostException if the lease is lost
     */
    public void ensure(Duration validity) {
        Request request = new Request().duration(Arguments.duration(validity, "validity"));
        parts.forEach(part -> new Call(Native::ensure, part.handle, request).awaitUninterruptibly());
    }

    /** Asks the store, and throws only if the lease is lost. */
    void confirm() {
        parts.forEach(part -> new Call(Native::confirmLease, part.handle).awaitUninterruptibly());
    }

    /** Renews the lease now, and throws {@link LeaseLostException} if the store no longer has it. */
    void renew() {
        new Call(Native::renew, handle).awaitUninterruptibly();
    }

    /**
     * Releases the lease after a time, even if its holder is still working, and renews it until then. A later call
     * moves the deadline in either direction. This makes no request.
     *
     * @param after the time from now
     * @throws LeaseLostException if the lease is lost, or its deadline has passed
     */
    public void setDeadline(Duration after) {
        Request request = new Request().duration(Arguments.duration(after, "after"));
        parts.forEach(part -> Native.invoke(Native::setDeadline, part.handle, request));
        hasDeadline = true;
        if (grant != null) {
            grant.setDeadline();
        }
    }

    /**
     * Makes the release, also that at the deadline, skip the cooldown of {@link LeaseLock#atLeast}. That cooldown still
     * follows a crash. This makes no request.
     */
    public void waiveAtLeast() {
        parts.forEach(part -> Native.invoke(Native::waiveAtLeast, part.handle));
    }

    /**
     * Calls back once if the lease is lost, or soon if it already is. A release does not count as a loss, but may find
     * one. The callback runs on a daemon thread, whose uncaught exception handler gets what it throws.
     *
     * @param callback receives the reason
     * @return this lease
     */
    public Lease onLost(Consumer<? super LeaseLostException> callback) {
        Arguments.required(callback, "callback");
        watch(callback);
        return this;
    }

    /** Like {@link #onLost}. Returns what ends the watch, so that the release wakes no other thread. */
    Runnable watch(Consumer<? super LeaseLostException> callback) {
        if (isMadeOfOthers()) {
            AtomicBoolean isTold = new AtomicBoolean();
            List<Runnable> ends = parts.stream().map(part -> part.watch(lost -> {
                if (!isTold.getAndSet(true)) {
                    callback.accept(lost);
                }
            })).toList();
            return () -> ends.forEach(Runnable::run);
        }
        CompletableFuture<Void> loss = Call.async(() -> new Call(Native::lost, handle));
        loss.whenComplete((nothing, error) -> {
            if (error instanceof LeaseLostException lost && lost.reason() != LeaseLostException.Reason.RELEASED) {
                Callbacks.execute(() -> callback.accept(lost));
            } else if (error != null) {
                lateLoss.thenAccept(late -> Callbacks.execute(() -> callback.accept(late)));
            }
        });
        return () -> loss.complete(null);
    }

    /**
     * Releases the lease and waits for the store. It does nothing a second time, and an interrupt does not stop it.
     *
     * @throws LeaseLostException if the lease had been lost, so another holder may have run at the same time
     * @throws StoreException if the store did not respond; the release is then retried until the lease expires
     */
    public void release() {
        releaseWithCooldown(Duration.ZERO);
    }

    /**
     * Like {@link #release()}, and keeps every client from acquiring the lock for a while.
     *
     * @param cooldown the time from now
     */
    public void releaseWithCooldown(Duration cooldown) {
        Arguments.duration(cooldown, "cooldown");
        leaveIfKept();
        if (isMadeOfOthers()) {
            releaseParts(cooldown);
        } else if (isKept) {
            if (!cooldown.isZero()) {
                deferredCooldown = cooldown;
            }
            check();
        } else if (!defers(cooldown)) {
            awaitEnd(startRelease(cooldown)::awaitUninterruptibly);
        }
    }

    /** {@return a future of <code>release()</code>} Cancelling it does not stop the release. */
    public CompletableFuture<Void> releaseAsync() {
        leaveIfKept();
        if (isMadeOfOthers() || isKept) {
            try {
                release();
                return CompletableFuture.completedFuture(null);
            } catch (LeaseholdException error) {
                return CompletableFuture.failedFuture(error);
            }
        }
        if (defers(Duration.ZERO)) {
            return CompletableFuture.completedFuture(null);
        }
        CompletableFuture<Void> released = new CompletableFuture<>();
        Call.async(() -> startRelease(Duration.ZERO)).whenComplete((nothing, error) -> {
            if (error == null) {
                released.complete(null);
            } else {
                noteLoss(error);
                released.completeExceptionally(error instanceof LeaseLostException lost ? explain(lost) : error);
            }
        });
        return released;
    }

    /**
     * Like {@link #release()}, but only logs a failure to reach the store: the work is done, and the lock ends with its
     * TTL.
     *
     * @throws LeaseLostException if the lease had been lost
     */
    @Override
    public void close() {
        if (isReleaseDeferred) {
            return;
        }
        try {
            release();
        } catch (StoreException | ConfigException error) {
            Logs.LOGGER.log(Level.WARNING, "cannot release {0}: {1}", name(), error.getMessage());
        }
    }

    @Override
    public String toString() {
        return "Lease" + tokens;
    }

    long handle() {
        return handle;
    }

    boolean isStrict() {
        return isStrict;
    }

    List<Lease> parts() {
        return parts;
    }

    boolean isReleased() {
        return isReleased.get();
    }

    boolean isKept() {
        return isKept;
    }

    KeptLocks.Block block() {
        return block;
    }

    void setBlock(KeptLocks.Block block) {
        this.block = block;
    }

    /** Makes the public methods leave the release to a transaction, which calls {@link #releaseIfKept}. */
    void noteKept() {
        isKept = true;
    }

    /** Releases after the transaction has ended. A loss that matters has already stopped its commit. */
    void releaseIfKept() {
        if (!isKept) {
            return;
        }
        Duration cooldown = deferredCooldown == null ? Duration.ZERO : deferredCooldown;
        isKept = false;
        try {
            handOff(Native::release, new Request().duration(cooldown)).awaitUninterruptibly();
        } catch (LeaseholdException error) {
            noteLoss(error);
            Logs.warn("the transaction that kept " + name() + " has ended, but the release has failed: "
                    + error.getMessage());
        }
    }

    /** Leaves the release to the transactions that keep this lease. */
    void leaveToKeepers() {
        keepable = null;
        parts.forEach(Lease::noteKept);
        block.leave();
    }

    /** Makes a transaction keep this lease if the lease is released inside it. {@code null} takes that back. */
    void setKeepable(LeaseLock lock) {
        keepable = lock;
    }

    boolean hasDeadline() {
        return hasDeadline;
    }

    /** Leaves it to the application to end this lease. */
    Lease watched(ClientState client) {
        if (!isMadeOfOthers()) {
            grant = Grant.of(client, this);
        }
        return this;
    }

    /** Makes the public methods leave the release to a job, which must first write its marker. */
    void deferRelease() {
        isReleaseDeferred = true;
    }

    /** Returns the cooldown that the job's work has asked for, or {@code null}. */
    Duration deferredCooldown() {
        return deferredCooldown;
    }

    /** Turns a write lease into a read lease. One that a transaction keeps stays exclusive. */
    void downgrade() {
        if (isMadeOfOthers() || isKept || offerToTransactions()) {
            return;
        }
        HANDOFFS.incrementAndGet();
        new Call(Native::downgrade, handle).awaitUninterruptibly();
    }

    /** Releases a lease that no caller has seen. */
    void discard() {
        stopWatching();
        Native.invoke(Native::discard, handle);
    }

    /** Starts a call that releases the lease. */
    Call handOff(Native.Function function, Request request) {
        HANDOFFS.incrementAndGet();
        isReleaseDeferred = false;
        isReleased.set(true);
        stopWatching();
        if (block != null) {
            block.leave();
        }
        return new Call(function, handle, request);
    }

    /** Waits for a call that releases the lease. */
    void awaitEnd(Runnable await) {
        try {
            await.run();
        } catch (LeaseholdException error) {
            noteLoss(error);
            if (isSettled) {
                Logs.warn("the work of " + name() + " is committed, but its release has failed: " + error.getMessage());
            } else if (error instanceof LeaseLostException lost) {
                Logs.lostIfExiting(this, lost);
                throw explain(lost);
            } else {
                throw error;
            }
        }
    }

    /** Notes that a transaction has committed under this lease. */
    void noteCommit() {
        hasCommitted = true;
    }

    /** Notes that all work of this lease has committed together with its record, so that its end must not throw. */
    void noteSettled() {
        isSettled = true;
    }

    boolean isSettled() {
        return isSettled;
    }

    /** Returns the exception for a loss that the end of the work has found. */
    LeaseLostException explain(LeaseLostException lost) {
        return hasCommitted ? new LeaseLostAfterCommitException(name(), lost) : lost;
    }

    boolean isMadeOfOthers() {
        return parts.get(0) != this;
    }

    /** Returns whether a transaction keeps this lease: a current one, or the one in which it was acquired. */
    private boolean offerToTransactions() {
        LeaseLock lock = keepable;
        if (lock == null || isReleased()) {
            return false;
        }
        Keeper.keepInCurrent(lock, this);
        return block != null && block.isKept();
    }

    private void leaveIfKept() {
        if (offerToTransactions()) {
            leaveToKeepers();
        }
    }

    private void noteLoss(Throwable error) {
        if (error instanceof LeaseLostException lost && lost.reason() != LeaseLostException.Reason.RELEASED) {
            lateLoss.complete(lost);
        }
    }

    private void stopWatching() {
        LiveLeases.remove(keys);
        if (grant != null) {
            grant.end();
        }
    }

    private boolean defers(Duration cooldown) {
        boolean defers = isReleaseDeferred;
        if (defers && cooldown.isZero()) {
            Mistakes.report("release-in-job", Mistakes.Moment.DURING, isStrict, null, Map.of("name", name()))
                    .ifPresent(Logs::warn);
        } else if (defers) {
            deferredCooldown = cooldown;
        }
        return defers;
    }

    private void releaseParts(Duration cooldown) {
        if (isReleased.getAndSet(true)) {
            return;
        }
        LeaseholdException failure = null;
        for (Lease part : parts) {
            try {
                part.releaseWithCooldown(cooldown);
            } catch (LeaseholdException error) {
                failure = error;
            }
        }
        block.leave();
        if (failure != null && !isSettled) {
            throw failure;
        }
    }

    private Call startRelease(Duration cooldown) {
        return handOff(Native::release, new Request().duration(cooldown));
    }
}
