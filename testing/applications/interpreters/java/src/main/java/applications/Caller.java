package applications;

import io.leasehold.IdempotentCall;
import io.leasehold.Job;
import io.leasehold.Lease;
import io.leasehold.Leasehold;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import tools.jackson.databind.JsonNode;

/** One request of an application, with the steps that all frameworks run alike. */
abstract class Caller {
    static final Duration TTL = Duration.ofMinutes(2);
    static final Duration WAIT = Duration.ofMinutes(5);
    static final String INSERT_NOTE = "INSERT INTO notes VALUES (?)";
    private static final String SELECT_BALANCE = "SELECT balance FROM accounts WHERE name = ?";
    private static final String SELECT_VERSION = "SELECT version FROM accounts WHERE name = ?";

    final Request request;
    /** It is {@code null} for the plain twin. */
    final Leasehold client;
    final List<String> events = new ArrayList<>();
    private Leasehold prober;
    private String response;
    private int loadedVersion;
    private int sum;

    /** The caller's part of the reply. */
    record Outcome(String response, String error, List<String> events) {
    }

    Caller(Request request, Leasehold client) {
        this.request = request;
        this.client = client;
    }

    /** Runs a statement on the caller's connection. */
    abstract void update(String sql, Object... parameters) throws Exception;

    /** Runs a query for one number on the caller's connection. */
    abstract int query(String sql, Object... parameters) throws Exception;

    abstract Object call(String name, Callable<Object> body) throws Exception;

    /** A job without a {@code period} has a key. */
    abstract Object job(String name, String period, Callable<Object> body) throws Exception;

    abstract Object lock(String name, boolean hasDb, Callable<Object> body) throws Exception;

    abstract Object takeWithDb(Take take, Callable<Object> body) throws Exception;

    /** Gives the body's first {@code take} with {@code db} a transaction on another connection. */
    abstract void elsewhere(Callable<Object> body) throws Exception;

    abstract Object savepoint(Callable<Object> body) throws Exception;

    abstract void tenant(String name) throws Exception;

    abstract void noteElsewhere(String name) throws Exception;

    void transaction(boolean isReadOnly, Callable<Object> body) throws Exception {
        throw new UnsupportedOperationException("this framework has no transactions");
    }

    void afterCommit(Callable<Object> body) {
        throw new UnsupportedOperationException("this framework has no callbacks");
    }

    void book(String receipt, String payment, boolean flush) throws Exception {
        update("INSERT INTO bookings VALUES (?, ?)", receipt, payment);
    }

    void debit(String account, boolean flush) throws Exception {
        int balance = query(SELECT_BALANCE + " " + request.option("row lock"), account);
        Thread.sleep(1);
        update("UPDATE accounts SET balance = ? WHERE name = ?", balance - 1, account);
    }

    /** Reads the row that {@link #debit} changes. */
    void lookUp(String account) throws Exception {
        query(SELECT_BALANCE, account);
    }

    void loadVersioned(String account) throws Exception {
        loadedVersion = query(SELECT_VERSION, account);
        sum = query(SELECT_BALANCE, account) - 1;
    }

    void storeVersioned(String account) throws Exception {
        if (query(SELECT_VERSION + " FOR UPDATE", account) != loadedVersion) {
            throw new IllegalStateException("stale version");
        }
        update("UPDATE accounts SET balance = ?, version = version + 1 WHERE name = ?", sum, account);
    }

    /** Runs a call without {@code db}. The plain twin does not get here. */
    void plainCall(String name, boolean isUnrelated, Callable<Object> body) throws Exception {
        IdempotentCall call = client.idempotent(name).ttl(TTL).waitFor(WAIT);
        (isUnrelated ? call.withoutDb() : call).run(lease -> {
            body.call();
            return "done";
        });
    }

    final Job jobOf(String name, String period) {
        Job job = client.job(name).ttl(TTL);
        return period == null ? job.key("k") : job.period(period);
    }

    /** Runs a step that only this framework has. */
    void runOwnStep(JsonNode step, Callable<Object> body) throws Exception {
        throw new IllegalArgumentException("unknown step: " + step);
    }

    /** Runs a call whose only step is {@code lock}, as one method with both annotations. */
    Object callWithLock(String name, JsonNode lock, Callable<Object> body) throws Exception {
        throw new UnsupportedOperationException("this framework has no annotations");
    }

    void endRequest() {
    }

    void note(String name) throws Exception {
        update(INSERT_NOTE, name);
    }

    /** {@code otherClient} stands for another process. */
    final Outcome serve(JsonNode steps, Leasehold otherClient) {
        prober = otherClient;
        try {
            runAll(steps);
            return new Outcome(response, null, events);
        } catch (Exception | AssertionError failure) {
            return new Outcome(null, Values.describeFailure(failure), events);
        } finally {
            endRequest();
        }
    }

    private Object runAll(JsonNode steps) throws Exception {
        Object last = null;
        for (JsonNode step : steps) {
            Object value = run(step);
            if (value != null) {
                last = value;
            }
        }
        return last;
    }

    private Object run(JsonNode step) throws Exception {
        String name = step.path("name").asString("");
        Callable<Object> body = () -> runAll(step.get("body"));
        switch (step.get("do").asString()) {
            case "call" -> {
                if (request.has("annotations", "stacked")) {
                    JsonNode lock = step.get("body").get(0);
                    return callWithLock(name, lock, () -> runAll(lock.get("body")));
                }
                return call(name, body);
            }
            case "job" -> {
                return job(name, step.get("period").stringValue(null), body);
            }
            case "lock" -> {
                return lock(name, step.get("db").asBoolean(), body);
            }
            case "take" -> {
                Take take = new Take(step);
                return take.hasDb() ? takeWithDb(take, body) : take.runWithoutDb(client, body);
            }
            case "savepoint" -> {
                return savepoint(body);
            }
            case "book" -> {
                String receipt = step.get("receipt").asString();
                book(receipt, step.get("payment").asString(), step.get("flush").asBoolean());
                return Values.result(request, receipt).value();
            }
            case "plain_call", "plain_job" -> runWithoutDb(step, body);
            case "load_versioned" -> loadVersioned(step.get("account").asString());
            case "store_versioned" -> storeVersioned(step.get("account").asString());
            case "rival" -> commitElsewhere(step.get("statement").asString());
            case "respond" -> response = Values.describe(body.call());
            case "debit" -> debit(step.get("account").asString(), step.get("flush").asBoolean());
            case "read" -> query("SELECT count(*) FROM settings");
            case "note" -> note(name);
            case "note_elsewhere" -> noteElsewhere(name);
            case "tenant" -> tenant(name);
            case "hide_tables" -> update("SET LOCAL search_path = pg_catalog");
            case "transaction" -> transaction(step.get("read_only").asBoolean(), body);
            case "after_commit" -> afterCommit(body);
            case "swallow_error" -> swallowError();
            case "commit" -> update("COMMIT");
            case "catch" -> recordFailure(body);
            case "elsewhere" -> elsewhere(body);
            // The other process is not inside this thread's work.
            case "probe" -> events.add(CompletableFuture.supplyAsync(() -> probe(name)).get());
            case "mark" -> events.add(name);
            case "fail" -> Values.fail(request);
            case "sleep" -> Thread.sleep(step.get("millis").asLong());
            case "look_up" -> lookUp(step.get("account").asString());
            case "show" -> events.add(name + " " + query(step.get("query").asString()));
            case "execute" -> update(step.get("statement").asString());
            default -> runOwnStep(step, body);
        }
        return null;
    }

    private void runWithoutDb(JsonNode step, Callable<Object> body) throws Exception {
        String name = step.get("name").asString();
        boolean isUnrelated = step.get("unrelated").asBoolean();
        if (request.isPlain()) {
            body.call();
        } else if (step.get("do").asString().equals("plain_call")) {
            plainCall(name, isUnrelated, body);
        } else {
            Job job = jobOf(name, null).waitFor(WAIT);
            (isUnrelated ? job.withoutDb() : job).run(run -> body.call());
        }
    }

    private void commitElsewhere(String sql) throws SQLException {
        try (Connection other = Pools.of(request).elsewhere().getConnection();
                Statement statement = other.createStatement()) {
            other.setAutoCommit(true);
            statement.execute(sql);
        }
    }

    private void recordFailure(Callable<Object> body) {
        try {
            body.call();
        } catch (Exception failure) {
            events.add("error " + Values.describeFailure(failure));
        }
    }

    private String probe(String name) {
        Optional<Lease> lease = prober.lock(name).tryAcquire();
        lease.ifPresent(Lease::close);
        return lease.isPresent() ? "free" : "held";
    }

    private void swallowError() {
        try {
            query("SELECT * FROM missing");
        } catch (Exception expected) {
            // The application goes on.
        }
    }
}
