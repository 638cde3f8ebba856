package io.leasehold;

import io.leasehold.LeaseLock.Target;
import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Objects;
import java.util.Optional;

/**
 * A client of one store. Keep one for the life of the program.
 *
 * <pre>{@code
 * try (Lease lease = client.lock("order:17").acquire(Duration.ofSeconds(5))) {
 *     ship(17, lease.check());
 * }
 * }</pre>
 *
 * <p>A lock name is 1 to 512 bytes of UTF-8 without control characters, and is case-sensitive.
 */
public final class Leasehold implements AutoCloseable {
    private final String store;
    private final long handle;
    private final ThreadHolds holds = new ThreadHolds();

    private Leasehold(Reply reply) {
        store = reply.text();
        handle = reply.number();
    }

    /** {@return a client of the store that the CLI's configuration names, or else of the embedded SQLite store} */
    public static Leasehold connect() {
        return builder().connect();
    }

    /**
     * Connects to a store, and reads no configuration.
     *
     * @param url such as {@code redis://cache:6379} or {@code sqlite:locks.db}
     * @return the client
     */
    public static Leasehold connect(String url) {
        return builder().url(url).connect();
    }

    /** {@return a builder for a client with options} */
    public static Builder builder() {
        return new Builder();
    }

    /** {@return the store's name, without secrets} */
    public String store() {
        return store;
    }

    /** {@return the namespace of every lock name, or empty text} */
    public String namespace() {
        return Native.invoke(Native::namespace, handle).text();
    }

    /** {@return whether the store's URL has <code>layout=shedlock</code>} */
    public boolean sharesShedLockTable() {
        return Native.invoke(Native::sharesShedLockTable, handle).flag();
    }

    /** Asks whether ShedLock's table works only with JVMs in UTC. The result is empty if the store does not tell. */
    Optional<Boolean> shedLockNeedsUtc() {
        Reply reply = new Call(Native::shedLockNeedsUtc, handle).awaitUninterruptibly();
        return reply.flag() ? Optional.of(reply.flag()) : Optional.empty();
    }

    /**
     * Returns a lock that has one holder at a time.
     *
     * @param name its name
     * @return the lock
     */
    public LeaseLock lock(String name) {
        return lockOf(new Target("mutex", name));
    }

    /**
     * Returns the shared side of a read-write lock.
     *
     * @param name its name
     * @return the lock
     */
    public LeaseLock readLock(String name) {
        return lockOf(new Target("read", name));
    }

    /**
     * Returns the exclusive side of a read-write lock.
     *
     * @param name its name
     * @return the lock
     */
    public LeaseLock writeLock(String name) {
        return lockOf(new Target("write", name));
    }

    /**
     * Returns a lock whose holders take one permit each.
     *
     * @param name its name
     * @param permits the total, which all users of the name must agree on
     * @return the lock
     */
    public LeaseLock semaphore(String name, int permits) {
        if (permits < 1) {
            throw new IllegalArgumentException("a semaphore needs at least one permit, not " + permits);
        }
        return lockOf(new Target("semaphore", List.of(name), permits));
    }

    /**
     * Returns a lock that takes several names, all or none. Two such locks cannot deadlock each other.
     *
     * @param names 1 to 64 names, in any order
     * @return the lock
     */
    public LeaseLock lockAll(Collection<String> names) {
        if (names.isEmpty()) {
            throw new IllegalArgumentException("at least one lock name is needed");
        }
        return lockOf(new Target("all", List.copyOf(names), 0));
    }

    /**
     * Like {@link #lockAll(Collection)}.
     *
     * @param names 1 to 64 names, in any order
     * @return the lock
     */
    public LeaseLock lockAll(String... names) {
        return lockAll(List.of(names));
    }

    /**
     * Returns an election.
     *
     * @param name its name
     * @return the election
     */
    public Election election(String name) {
        return new Election(handle, name, null, null);
    }

    /**
     * Returns the same job as {@code leasehold run NAME}.
     *
     * @param name its name
     * @return the job
     */
    public Job job(String name) {
        return new Job(spec(JobSpec.Rules.ALL, name));
    }

    /**
     * Returns a job that succeeds once. Its marker is that of {@code leasehold run KEY --once-key done}.
     *
     * @param key its name
     * @return the job
     */
    public Once once(String key) {
        return new Once(spec(JobSpec.Rules.ONCE, key));
    }

    /**
     * Returns a job that succeeds once per period.
     *
     * @param period {@code hourly}, {@code daily}, {@code weekly}, {@code monthly}, a duration, or a cron
     *     expression with five fields (no seconds)
     * @param name the job's name
     * @return the job
     */
    public Once oncePer(String period, String name) {
        return new Once(spec(JobSpec.Rules.ONCE, name).with(JobSpec.Option.PERIOD, period));
    }

    /**
     * Reads the state of a lock.
     *
     * @param name its name
     * @return its holders, waiters and cooldown
     */
    public Snapshot inspect(String name) {
        return new Snapshot(new Call(Native::inspect, handle, text(name)).awaitUninterruptibly());
    }

    /**
     * Lists the locks that are in use.
     *
     * @param prefix what their names start with
     * @return their names, in order
     */
    public List<String> list(String prefix) {
        return new Call(Native::list, handle, text(prefix)).awaitUninterruptibly().list(Reply::text);
    }

    /**
     * Ends another holder's lease. That holder may go on working until its next renewal.
     *
     * @param name the lock's name
     * @param token the holder's token, from {@link #inspect}
     * @return whether that lease was still held
     */
    public boolean breakLease(String name, long token) {
        return new Call(Native::breakLease, handle, text(name).number(token)).awaitUninterruptibly().flag();
    }

    /**
     * Fails all waits, finishes pending releases and disconnects. Leases that are still held are not released, since
     * their work may be running. They are no longer renewed, and are lost when their TTL ends.
     */
    @Override
    public void close() {
        new Call(Native::close, handle).awaitUninterruptibly();
    }

    @Override
    public String toString() {
        return "Leasehold[" + store + "]";
    }

    JobSpec spec(JobSpec.Rules rules, String name) {
        return new JobSpec(handle, rules, name);
    }

    private LeaseLock lockOf(Target target) {
        return new LeaseLock(handle, holds, target, LockOptions.DEFAULTS);
    }

    private static Request text(String text) {
        return new Request().text(Objects.requireNonNull(text));
    }

    /** The options of a client. Unlike the other classes, it is not thread-safe. */
    public static final class Builder {
        private String url;
        private String namespace;
        private Duration timeout;
        private String program = mainName();

        private Builder() {
        }

        /**
         * Sets the store. Without it, the CLI's configuration applies.
         *
         * @param value the store's URL
         * @return this builder
         */
        public Builder url(String value) {
            url = Objects.requireNonNull(value, "url");
            return this;
        }

        /**
         * Puts a namespace and a colon before every name.
         *
         * @param value such as {@code staging}
         * @return this builder
         */
        public Builder namespace(String value) {
            namespace = Objects.requireNonNull(value, "namespace");
            return this;
        }

        /**
         * Sets how long a call retries while the store is unreachable. The default is 5 s.
         *
         * @param value the timeout
         * @return this builder
         */
        public Builder timeout(Duration value) {
            timeout = Request.checked(value);
            return this;
        }

        /**
         * Sets the program name that other clients see. The default is the main class or jar.
         *
         * @param value the name
         * @return this builder
         */
        public Builder program(String value) {
            program = Objects.requireNonNull(value, "program");
            return this;
        }

        /** {@return a new client} A server is contacted by the first request. */
        public Leasehold connect() {
            NativeLibrary.load();
            Logs.updateLevel();
            Request request = new Request().text(url).text(namespace).duration(timeout).text(program);
            return new Leasehold(new Call(Native::connect, Native.NO_HANDLE, request).awaitUninterruptibly());
        }

        /** Leaves out the program's arguments, which may contain secrets. */
        private static String mainName() {
            String main = System.getProperty("sun.java.command", "java").split(" ", 2)[0];
            return main.substring(main.lastIndexOf('/') + 1);
        }
    }
}
