package io.leasehold;

import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;

/** An election and its options. It is immutable. {@code leasehold lead} on the same name joins the same election. */
public final class Election {
    private final ClientHandle client;
    private final String name;
    private final Duration ttl;
    private final String note;

    Election(ClientHandle client, String name, Duration ttl, String note) {
        this.client = client;
        this.name = Arguments.required(name, "name");
        this.ttl = ttl;
        this.note = note;
    }

    /**
     * Sets how long a leader that dies keeps its place. The default is 30 s.
     *
     * @param time the TTL
     * @return a copy with this option
     */
    public Election ttl(Duration time) {
        return new Election(client, name, Arguments.duration(time, "ttl"), note);
    }

    /**
     * Sets text that other clients can read, such as the leader's address.
     *
     * @param text up to 1,000 bytes
     * @return a copy with this option
     */
    public Election note(String text) {
        return new Election(client, name, ttl, Arguments.required(text, "note"));
    }

    /**
     * Waits until this client is the leader, through any outage of the store.
     *
     * @return the term
     * @throws InterruptedException if the thread is interrupted
     */
    public Term campaign() throws InterruptedException {
        return campaign(reply -> new Term(reply).watched(client.state(), name));
    }

    /** {@return a future of <code>campaign()</code>} It is given up like that of {@link LeaseLock#acquireAsync()}. */
    public CompletableFuture<Term> campaignAsync() {
        Function<Reply, Term> read = reply -> new Term(reply).watched(client.state(), name);
        return GrantFuture.start(() -> campaignAsync(new CompletableFuture<>(), read), Term::isLeading, Term::discard);
    }

    /**
     * Asks the store who leads, without joining the election. The answer may be out of date at once, so a leader
     * checks its own {@link Term} instead.
     *
     * @return the leader, with its {@linkplain #note note} and token, or nothing if there is none
     * @throws StoreException if the store is unreachable
     */
    public Optional<Holder> leader() {
        return Holder.readOptional(client.call(Native::leader, new Request().text(name)).awaitUninterruptibly());
    }

    /** Campaigns again if a term has ended by the time it is read, as after a pause of the JVM. */
    Term campaign(Function<Reply, Term> read) throws InterruptedException {
        while (true) {
            Term term = read.apply(start().await());
            if (term.isLeading()) {
                return term;
            }
            term.close();
        }
    }

    /** The same without blocking. It completes and returns {@code elected}. */
    CompletableFuture<Term> campaignAsync(CompletableFuture<Term> elected, Function<Reply, Term> read) {
        CompletableFuture<Term> attempt = Call.async(this::start, read, Term::close);
        elected.whenComplete((term, error) -> attempt.cancel(false));
        attempt.whenComplete((term, error) -> {
            if (error != null) {
                elected.completeExceptionally(error);
            } else if (!term.isLeading()) {
                term.close();
                campaignAsync(elected, read);
            } else if (!elected.complete(term)) {
                term.close();
            }
        });
        return elected;
    }

    private Call start() {
        return client.call(Native::campaign, new Request().text(name).duration(ttl).text(note));
    }
}
