package io.leasehold;

import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.RejectedExecutionException;
import javax.sql.DataSource;

/**
 * Work that one caller does for a key, and whose result every caller gets. It is immutable.
 *
 * <pre>{@code String id = client.idempotent("charge:17").run(lease -> gateway.charge(17));}</pre>
 *
 * <p>A crash, a lost lease or an outage between the work's effect and its marker repeats the work, so pass the key on
 * to a service that accepts one. Work {@linkplain #in in a database} commits exactly once.
 */
public final class IdempotentCall {
    private final ClientHandle client;
    private final String key;
    private final CallOptions options;

    /**
     * The work of a call.
     *
     * @param <T> the type of its result
     * @param <E> the type of its checked exception
     */
    @FunctionalInterface
    public interface Work<T, E extends Exception> {
        /**
         * Does the work. A loss of the lease does not interrupt it.
         *
         * @param lease the lease of the key's lock
         * @return the finished result, not a future or a stream
         * @throws E if the work failed
         * @throws InterruptedException if the work was told to stop
         */
        T run(Lease lease) throws E, InterruptedException;
    }

    IdempotentCall(ClientHandle client, String key) {
        this(client, Arguments.required(key, "key"), CallOptions.DEFAULTS);
    }

    private IdempotentCall(ClientHandle client, String key, CallOptions options) {
        this.client = client;
        this.key = key;
        this.options = options;
    }

    /**
     * Describes the request's content, so that a different request with the same key is refused.
     *
     * @param content text that is the same for each repeat, such as the amount; only its hash is stored.
     *     {@code null} is a value of its own, and matches only {@code null} or a call without this option.
     * @return a copy with this option
     */
    public IdempotentCall fingerprint(String content) {
        return with(options.withFingerprint(content));
    }

    /**
     * Sets how long a call waits while another does the work. The default is two TTLs, and at least 10 s.
     *
     * @param time the longest wait
     * @return a copy with this option
     */
    public IdempotentCall waitFor(Duration time) {
        Duration wait = Arguments.duration(time, "wait");
        return with(options.withWait(wait));
    }

    /**
     * Sets how long the result is kept. A later call does the work again. The default is 24 hours, or forever
     * {@linkplain #in in a database}.
     *
     * @param time the result's lifetime
     * @return a copy with this option
     */
    public IdempotentCall remember(Duration time) {
        Duration remember = Arguments.duration(time, "remember");
        return with(options.withRemember(remember));
    }

    /**
     * Keeps the result until it is {@linkplain DatabaseCall#forget forgotten}. Only work {@linkplain #in in a database}
     * can do that, and any other call throws {@link ConfigException}. It replaces {@link #remember}, and the
     * configuration's {@code once_keep}.
     *
     * @return a copy with this option
     */
    public IdempotentCall rememberForever() {
        return with(options.withRememberForever());
    }

    /**
     * Frees the key for a retry once the work has run for this long. By default, the key stays held until the work
     * returns. The lease is then {@linkplain Lease#onLost lost}, but the work is not interrupted: if it returns after
     * all, it stores its result, unless another caller has.
     *
     * @param limit the time limit
     * @return a copy with this option
     */
    public IdempotentCall atMost(Duration limit) {
        return with(options.withAtMost(Arguments.duration(limit, "atMost")));
    }

    /**
     * Sets how soon a waiting caller takes over from one that dies. The default is 30 s.
     *
     * @param time the TTL
     * @return a copy with this option
     */
    public IdempotentCall ttl(Duration time) {
        Duration ttl = Arguments.duration(time, "ttl");
        return with(options.withTtl(ttl));
    }

    /**
     * Sets a note that others see while the work is running.
     *
     * @param note the text
     * @return a copy with this option
     */
    public IdempotentCall note(String note) {
        return with(options.withNote(Arguments.required(note, "note")));
    }

    /**
     * Says that the work is unrelated to the database transaction around it, because its effect is outside the
     * database. The key stays done if that transaction rolls back. Without this option or {@link #in}, a call inside
     * an open transaction throws {@link ConfigException} before its work.
     *
     * @return a copy with this option
     */
    public IdempotentCall withoutDb() {
        return with(options.outsideTransactions());
    }

    /**
     * Accepts the key although it looks wrong, as {@code "pay:null"} does.
     *
     * @return a copy with this option
     */
    public IdempotentCall verbatim() {
        return with(options.withVerbatim());
    }

    /**
     * Does the work in a transaction that also stores its result. Set the other options first.
     *
     * @param dataSource lends a connection to PostgreSQL, MySQL, MariaDB or SQLite, for the work or to read its result
     * @return the call in that database, which needs the {@link DoneTable}
     */
    public DatabaseCall in(DataSource dataSource) {
        Arguments.refuseWithoutDb(options.withoutDb());
        return new DatabaseCall(this, Arguments.required(dataSource, "dataSource"), null);
    }

    /**
     * Does the work on this thread and stores its text, or returns the text that another caller has stored. If that
     * caller is still working, this waits for it.
     *
     * <p>Work that returns is marked as done, even if it was interrupted, its lease was lost or its result is over 64
     * KiB as JSON. A returned {@code Result.failure} of Kotlin or {@code Try.Failure} of Vavr is not.
     *
     * @param <E> the type of the work's checked exception
     * @param work the work, which may return {@code null}
     * @return the first caller's result
     * @throws E what the work threw; nothing is stored, so the next caller does the work
     * @throws InterruptedException if the thread is interrupted before the work, or the work throws it
     * @throws BusyException if another caller is still working when the wait ends
     * @throws FingerprintMismatchException if the key was used with another fingerprint
     * @throws ResultUnavailableException if the work is done, but its result could not be stored
     * @throws ConfigException before the work, if a part of the key is {@code null} or the key ends with a colon, or
     *     inside an open transaction; see {@link #verbatim()} and {@link #withoutDb()}
     * @throws StoreException only before the work
     */
    public <E extends Exception> String run(Work<String, E> work) throws E, InterruptedException {
        checkKey(work);
        refuseInTransaction();
        return valueOf(begin().await(), ResultFormat.text(), work);
    }

    /**
     * Like {@link #run(Work)}, for a result of any type. The first caller gets the work's own value, and a repeat gets
     * a copy. If the codec fails, changes a class or loses a field that is not transient, no result is stored: the
     * first caller logs a warning, and a repeat gets {@link ResultUnavailableException}.
     *
     * @param <T> the type of the result
     * @param <E> the type of the work's checked exception
     * @param codec converts the result
     * @param work the work
     * @return the first caller's result
     * @throws E what the work threw
     * @throws InterruptedException if the thread is interrupted before the work, or the work throws it
     */
    public <T, E extends Exception> T run(JsonCodec<T> codec, Work<? extends T, E> work)
            throws E, InterruptedException {
        ResultFormat<T> format = ResultFormat.json(codec);
        checkKey(work);
        refuseInTransaction();
        return valueOf(begin().await(), format, work);
    }

    /**
     * Like {@link #run(Work)}, but waits without a thread and does the work on a daemon thread. Cancelling the future
     * ends the wait or interrupts the work. Work that returns anyway is marked as done.
     *
     * @param work the work
     * @return a future of what {@code run} returns or throws
     */
    public CompletableFuture<String> runAsync(Work<String, ? extends Exception> work) {
        checkKey(work);
        return Runner.async(this::begin, reply -> valueOf(reply, ResultFormat.text(), work));
    }

    /**
     * Like {@link #runAsync(Work)}, for a result of any type.
     *
     * @param <T> the type of the result
     * @param codec converts the result
     * @param work the work
     * @return a future of what {@code run} returns or throws
     */
    public <T> CompletableFuture<T> runAsync(JsonCodec<T> codec, Work<? extends T, ? extends Exception> work) {
        ResultFormat<T> format = ResultFormat.json(codec);
        checkKey(work);
        return Runner.async(this::begin, reply -> valueOf(reply, format, work));
    }

    /**
     * Like {@link #runAsync(Work)}, on an executor, whose thread also waits. This thread submits the task, so an
     * executor that copies context, such as the MDC, gets the caller's.
     *
     * @param work the work
     * @param executor runs the wait and the work
     * @return a future of what {@code run} returns or throws
     * @throws RejectedExecutionException if the executor refuses the task; the key stays as it was
     */
    public CompletableFuture<String> runAsync(Work<String, ? extends Exception> work, Executor executor) {
        checkKey(work);
        return Runner.submit(executor, () -> run(work));
    }

    /**
     * Like {@link #runAsync(Work, Executor)}, for a result of any type.
     *
     * @param <T> the type of the result
     * @param codec converts the result
     * @param work the work
     * @param executor runs the wait and the work
     * @return a future of what {@code run} returns or throws
     */
    public <T> CompletableFuture<T> runAsync(
            JsonCodec<T> codec, Work<? extends T, ? extends Exception> work, Executor executor) {
        Arguments.required(codec, "codec");
        checkKey(work);
        return Runner.submit(executor, () -> run(codec, work));
    }

    /**
     * Removes the result, so that the next caller does the work again. For work in a database, prefer
     * {@link DatabaseCall#forget}.
     *
     * @return whether the key was done
     */
    public boolean forget() {
        return client.call(Native::forgetIdempotent, request()).awaitUninterruptibly().flag();
    }

    ClientHandle client() {
        return client;
    }

    String key() {
        return key;
    }

    CallOptions options() {
        return options;
    }

    IdempotentCall describedAs(String function, String canonical) {
        return with(options.describedAs(function, canonical));
    }

    /** Refuses a key that looks like a mistake. */
    void checkKey(Object work) {
        Arguments.required(work, "work");
        if (!options.verbatim()) {
            Keys.check(key, options.function() == null ? "an idempotent call" : options.function());
        }
    }

    /** Starts a call whose result is a flag, and then a lease if that is set, or else a result as JSON and as text. */
    Call begin() {
        return client.call(Native::beginIdempotent, request());
    }

    /** Starts a call with {@code db}, whose result {@link Lookup} reads. */
    Call beginIn(boolean isJoined) {
        return client.call(Native::beginIdempotentIn, request().flag(isJoined));
    }

    /** Returns the exception for a stored result that the codec cannot read. */
    LeaseholdException undecodable() {
        return Errors.read(new Reply(Native.refuseReplay(Native.NO_HANDLE, request().bytes())));
    }

    /** Releases the lease. The engine marks the key only if it knows that a transaction has committed its result. */
    static void endWithoutResult(Lease lease) {
        end(lease, new Request().text(null));
    }

    private void refuseInTransaction() {
        if (!options.withoutDb()) {
            Keeper.refuseUnrecordedWork(key, Keeper.UNRECORDED_ADVICE);
        }
    }

    private IdempotentCall with(CallOptions changed) {
        return new IdempotentCall(client, key, changed);
    }

    Request request() {
        return options.write(new Request().text(key));
    }

    private <T, E extends Exception> T valueOf(Reply reply, ResultFormat<T> format, Work<? extends T, E> work)
            throws E, InterruptedException {
        if (!reply.flag()) {
            return format.decode(this, reply.text(), reply.text());
        }
        Lease lease = Lease.receive(reply);
        T value = perform(lease, work);
        if (FailedResult.isFailure(value)) {
            endWithoutResult(lease);
            return value;
        }
        ResultFormat.Encoded result = ResultFormat.Encoded.NONE;
        try {
            result = format.encode(lease, value, Mistakes.Moment.AFTER);
            return value;
        } finally {
            end(lease, result.write(new Request()));
        }
    }

    private static <T, E extends Exception> T perform(Lease lease, Work<T, E> work) throws E, InterruptedException {
        lease.deferRelease();
        Runnable leave = PlainWork.begin();
        try {
            return Runner.finished(work.run(lease), lease);
        } catch (Throwable failure) {
            endWithoutResult(lease);
            throw failure;
        } finally {
            leave.run();
        }
    }

    private static void end(Lease lease, Request request) {
        lease.handOff(Native::endIdempotent, request).awaitUninterruptibly();
        Logs.flush();
    }
}
