package io.leasehold;

import io.leasehold.LeaseLock.Target;
import java.io.File;
import java.nio.file.Path;
import java.security.KeyStore;
import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Supplier;

/**
 * A client of one store. Keep one for the life of the program.
 *
 * <pre>{@code
 * Parcel parcel = client.lock("order:17").run(Duration.ofSeconds(5), lease -> ship(17, lease.check()));
 * }</pre>
 *
 * <p>A lock name is 1 to 512 bytes of UTF-8 without control characters, and is case-sensitive.
 *
 * <p>A lease stays valid in a shutdown hook. After the last hook, the exclusive leases that are still held are released
 * with a cooldown of 3 s. On Windows they expire with their TTL instead, and a hook that releases in the background
 * should close the client afterwards.
 *
 * <p>Once the hooks run, warnings and errors also go to {@code System.err}, because {@code java.util.logging}
 * removes its handlers. An exception from a callback goes to the uncaught exception handler.
 *
 * <p>The first {@code connect} copies the jar's library for this platform to the temporary directory, loads it, and
 * deletes the copy. On Windows, the next JVM deletes the copy.
 */
public final class Leasehold implements AutoCloseable {
    private final String store;
    private final boolean hasUrl;
    private final ClientHandle handle;

    private Leasehold(Reply reply, boolean hasUrl, Runnable onStop) {
        store = reply.text();
        this.hasUrl = hasUrl;
        handle = new ClientHandle(reply.number(), reply.flag(), onStop);
    }

    /** {@return a client of the store that the CLI's configuration names, or else of the embedded SQLite store} */
    public static Leasehold connect() {
        return builder().connect();
    }

    /**
     * Connects to a store, and reads no configuration.
     *
     * @param url such as {@code redis://redis-1:6379} or {@code sqlite:locks.db}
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
        return handle.namespace().name();
    }

    /** {@return whether the store's URL has <code>layout=shedlock</code>} */
    public boolean sharesShedLockTable() {
        return handle.invoke(Native::sharesShedLockTable, new Request()).flag();
    }

    /** Asks whether ShedLock's table works only with JVMs in UTC. The result is empty if the store does not tell. */
    Optional<Boolean> shedLockNeedsUtc() {
        Reply reply = handle.call(Native::shedLockNeedsUtc, new Request()).awaitUninterruptibly();
        return reply.flag() ? Optional.of(reply.flag()) : Optional.empty();
    }

    Optional<String> urlPrefix() {
        return handle.invoke(Native::urlPrefix, new Request()).list(Reply::text).stream().findFirst();
    }

    /** {@return what was measured since the last call} It is empty without {@link Builder#collectMetrics}. */
    public List<Measurement> takeMetrics() {
        return handle.invoke(Native::takeMetrics, new Request()).list(reply -> Measurement.read(reply, store));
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
     * @param permits the total; while the users of the name give different ones, the lowest applies
     * @return the lock
     */
    public LeaseLock semaphore(String name, int permits) {
        if (permits < 1) {
            throw new IllegalArgumentException("a semaphore needs at least one permit, not " + permits);
        }
        return lockOf(new Target("semaphore", List.of(Arguments.required(name, "name")), permits));
    }

    /**
     * Returns a lock that takes several names, all or none. Two such locks cannot deadlock each other.
     *
     * @param names 1 to 64 names, in any order
     * @return the lock
     */
    public LeaseLock lockAll(Collection<String> names) {
        Arguments.required(names, "names").forEach(name -> Arguments.required(name, "a name"));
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
        return lockAll(Arrays.asList(Arguments.required(names, "names")));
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
        return new Job(spec(name));
    }

    /**
     * Returns a call whose work one caller does, and whose result every caller gets.
     *
     * @param key any text but empty text, such as {@code "charge:" + order.id()}
     * @return the call
     */
    public IdempotentCall idempotent(String key) {
        return new IdempotentCall(handle, key);
    }

    /**
     * Reads the state of a lock.
     *
     * @param name its name
     * @return its holders, waiters and cooldown
     */
    public Snapshot inspect(String name) {
        return new Snapshot(handle.call(Native::inspect, text(name, "name")).awaitUninterruptibly());
    }

    /**
     * Lists the locks that are in use.
     *
     * @param prefix what their names start with
     * @return their names, in order
     */
    public List<String> list(String prefix) {
        return handle.call(Native::list, text(prefix, "prefix")).awaitUninterruptibly().list(Reply::text);
    }

    /**
     * Ends another holder's lease. That holder finds out at its next renewal. The lock stays closed until the holder
     * has released its lease, or for as long as that could have lasted: one TTL, and at least 3 s. This call does not
     * wait for that.
     *
     * @param name the lock's name
     * @param token the holder's token, from {@link #inspect}
     * @return whether that lease was still held
     */
    public boolean breakLease(String name, long token) {
        return endLease(name, token, false);
    }

    /**
     * Like {@link #breakLease}, but opens the lock at once, also after an earlier break of this lease. A holder that
     * is alive may then work beside the next one.
     *
     * @param name the lock's name
     * @param token the holder's token, from {@link #inspect}
     * @return whether that lease was still held
     */
    public boolean breakLeaseNow(String name, long token) {
        return endLease(name, token, true);
    }

    private boolean endLease(String name, long token, boolean opensNow) {
        Request request = text(name, "name").number(token).flag(opensNow);
        return handle.call(Native::breakLease, request).awaitUninterruptibly().flag();
    }

    /**
     * Empties the store {@code memory:}, so that tests can share one client. Call it before each test.
     *
     * <p>Holders lose their leases, and existing locks and jobs keep working. It stops no thread: a waiter gets its
     * lock, and a job or call that is in progress stores nothing when it ends.
     *
     * @throws UnsupportedException on any other store, from which nothing is removed
     */
    public void reset() {
        handle.call(Native::reset, new Request()).awaitUninterruptibly();
        handle.state().reset();
    }

    /**
     * Fails all waits and later acquires, stops schedules, tells leaders to stop, and finishes pending releases. It
     * does not wait for work in progress, which keeps its leases: they are renewed and can be released, and jobs are
     * recorded. The client disconnects after the last has ended.
     *
     * <p>That has no time limit: a lease that nobody releases is renewed until the JVM exits. A warning is logged if
     * leases are still held. A client that the program no longer refers to also disconnects after its last lease.
     */
    @Override
    public void close() {
        Background.loadClasses();
        try {
            handle.call(Native::close, new Request()).awaitUninterruptibly();
        } finally {
            Logs.flush();
        }
    }

    @Override
    public String toString() {
        return "Leasehold[" + store + "]";
    }

    boolean isLocalWithoutUrl() {
        return !hasUrl && store.startsWith("sqlite:");
    }

    JobSpec spec(String name) {
        return new JobSpec(handle, name);
    }

    boolean isStrict() {
        return handle.isStrict();
    }

    private LeaseLock lockOf(Target target) {
        return new LeaseLock(handle, target, LockOptions.DEFAULTS);
    }

    private static Request text(String text, String name) {
        return new Request().text(Arguments.required(text, name));
    }

    /** The options of a client. Unlike the other classes, it is not thread-safe. */
    public static final class Builder {
        /** The variables that decide whom a client without a URL shares its locks with. */
        private static final List<String> SELECT_LOCKS =
                List.of("LEASEHOLD_STORE", "LEASEHOLD_NAMESPACE", "LEASEHOLD_CONFIG");

        private String url;
        private String namespace;
        private Duration timeout;
        private Duration circuitBreaker;
        private String program = mainName();
        private String user;
        private String password;
        private Supplier<String> passwordSupplier;
        private String trusted;
        private boolean collectsMetrics;
        /** It is {@code null} if the environment decides. */
        private Boolean strict;

        private Builder() {
        }

        /**
         * Sets the store. Without it, the CLI's configuration applies.
         *
         * @param value the store's URL
         * @return this builder
         */
        public Builder url(String value) {
            url = Arguments.required(value, "url");
            return this;
        }

        /**
         * Puts a namespace and a colon before every name. With a {@link #url}, it is required if the variable
         * {@code LEASEHOLD_NAMESPACE} is set.
         *
         * @param value such as {@code staging}; empty text means none
         * @return this builder
         */
        public Builder namespace(String value) {
            namespace = Arguments.required(value, "namespace");
            return this;
        }

        /**
         * Sets how long a call retries while the store is unreachable. The default is 5 s.
         *
         * @param value the timeout
         * @return this builder
         */
        public Builder timeout(Duration value) {
            timeout = Arguments.duration(value, "timeout");
            return this;
        }

        /**
         * Makes {@linkplain LeaseLock#failOpen() fail-open} locks skip the store once one of them has found it
         * unreachable. Without this, each waits for the {@link #timeout}. Other locks ignore it.
         *
         * @param interval the time after a failure until one call tries the store again; work can run without its lock
         *     for that long after the store is back
         * @return this builder
         */
        public Builder circuitBreaker(Duration interval) {
            circuitBreaker = Arguments.duration(interval, "circuitBreaker");
            return this;
        }

        /**
         * Sets the program name that other clients see. The default is the main class or jar.
         *
         * @param value the name
         * @return this builder
         */
        public Builder program(String value) {
            program = Arguments.required(value, "program");
            return this;
        }

        /**
         * Sets the user, for a URL that has none, such as a JDBC URL. A different user in the URL is an error.
         *
         * @param value the name; empty text means none
         * @return this builder
         */
        public Builder user(String value) {
            user = Arguments.required(value, "user").isEmpty() ? null : value;
            return this;
        }

        /**
         * Sets the password, for a URL that has none. It needs no escaping. A different one in the URL is an error.
         *
         * @param value the password; empty text means none
         * @return this builder
         */
        public Builder password(String value) {
            password = Arguments.required(value, "password").isEmpty() ? null : value;
            passwordSupplier = null;
            return this;
        }

        /**
         * Gets the password from a callback, for passwords that change. It is called by {@link #connect()}, for a new
         * connection unless its last result is under 5 s old, and after a refused login.
         *
         * <p>It runs on a daemon thread and may block for 10 s, or for the {@link #timeout} if that is longer. If its
         * first call fails, so does {@code connect}. After a later failure, the previous password is tried.
         * A call that blocks does not delay renewals on open connections.
         *
         * @param callback returns one line of text
         * @return this builder
         */
        public Builder password(Supplier<String> callback) {
            passwordSupplier = Arguments.required(callback, "password");
            password = null;
            return this;
        }

        /**
         * Trusts the certificates of a key store, as {@code ca=} in the URL does those of a file. They are read now.
         *
         * @param store a loaded key store
         * @return this builder
         * @throws IllegalArgumentException if it has no certificate
         */
        public Builder trustStore(KeyStore store) {
            trusted = TrustStores.toPem(Arguments.required(store, "store"));
            return this;
        }

        /**
         * Like {@link #trustStore(KeyStore)}, for a file.
         *
         * @param file a JKS or PKCS #12 file
         * @param filePassword its password, or {@code null} if it needs none
         * @return this builder
         * @throws ConfigException if it cannot be read, or has no certificate
         */
        public Builder trustStore(Path file, char[] filePassword) {
            trusted = TrustStores.toPem(Arguments.required(file, "file"), filePassword);
            return this;
        }

        /**
         * Sets whether the client keeps metrics for {@link Leasehold#takeMetrics()}. The default is {@code false}.
         *
         * @param value whether to keep them
         * @return this builder
         */
        public Builder collectMetrics(boolean value) {
            collectsMetrics = value;
            return this;
        }

        /**
         * Turns each warning about a mistake in the program into a {@link ConfigException}, before the work or before
         * its commit. Use it in tests. The default is the variable {@code LEASEHOLD_STRICT}, also with a URL.
         *
         * @param value whether mistakes throw
         * @return this builder
         */
        public Builder strict(boolean value) {
            strict = value;
            return this;
        }

        /** {@return a new client} A server is contacted by the first request. */
        public Leasehold connect() {
            NativeLibrary.load();
            Logs.updateLevel();
            reportIgnoredVariables();
            // Java has no environment variables apart from those of the process.
            Request request = new Request().number(0).text(url).text(namespace).duration(timeout).text(program)
                    .text(user).text(password).text(trusted)
                    .text(ifSet("javax.net.ssl.trustStore", "call trustStore(file, password) on Leasehold.builder()"))
                    .text(ifSet("javax.net.ssl.keyStore", "name PEM files with cert= and key= in the store's URL"))
                    .flag(collectsMetrics);
            // Only Node.js reads counters.
            request.flag(false).duration(circuitBreaker);
            if (strict == null) {
                request.number(-1);
            } else {
                request.flag(strict);
            }
            PasswordSource source = new PasswordSource(passwordSupplier);
            Background.retain();
            try {
                Reply reply = new Call(Native::connect, source.handle(), request).awaitUninterruptibly();
                return new Leasehold(reply, url != null, source::close);
            } catch (RuntimeException error) {
                source.close();
                if (source.failure() != null) {
                    error.initCause(source.failure());
                }
                throw error;
            } finally {
                Logs.flush();
                Background.release();
            }
        }

        /** Libraries that load a {@code .env} file set system properties, because a JVM cannot set variables. */
        private void reportIgnoredVariables() {
            for (String name : System.getProperties().stringPropertyNames()) {
                boolean isOverridden = name.equals("LEASEHOLD_STORE") && url != null
                        || name.equals("LEASEHOLD_NAMESPACE") && namespace != null
                        || name.equals("LEASEHOLD_STRICT") && strict != null;
                boolean isSet = name.startsWith("LEASEHOLD_") && !System.getProperty(name, "").isEmpty();
                if (isSet && !isOverridden && System.getenv(name) == null) {
                    String mistake = wouldSelectLocks(name) ? "other-store" : "ignored-option";
                    Mistakes.before(mistake, strict == null ? Mistakes.isStrictByDefault() : strict, null,
                            Map.of("option", "the system property " + name,
                                    "advice", "it must be an environment variable; or use Leasehold.builder()"));
                }
            }
        }

        private boolean wouldSelectLocks(String variable) {
            if (url == null) {
                return SELECT_LOCKS.contains(variable);
            }
            return variable.equals("LEASEHOLD_NAMESPACE") && !url.startsWith("memory:");
        }

        /** Returns a warning if a system property is set that the engine does not read, or else {@code null}. */
        private static String ifSet(String property, String advice) {
            return System.getProperty(property, "").isEmpty()
                    ? null : "Leasehold ignores the system property " + property + ": " + advice;
        }

        /** Leaves out the program's arguments, which may contain secrets. */
        private static String mainName() {
            String main = System.getProperty("sun.java.command", "java").split(" ", 2)[0];
            return main.substring(Math.max(main.lastIndexOf('/'), main.lastIndexOf(File.separatorChar)) + 1);
        }
    }
}
