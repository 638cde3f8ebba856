package applications;

import io.leasehold.Lease;
import io.leasehold.Leasehold;
import io.leasehold.LeaseholdException;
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

    final Leasehold client;
    private final List<String> events = new ArrayList<>();
    private Leasehold prober;
    private String response;

    /** The caller's part of the reply. */
    record Outcome(String response, String error, List<String> events) {
    }

    static final class PlannedFailure extends RuntimeException {
        private static final long serialVersionUID = 1L;

        PlannedFailure() {
            super("planned failure");
        }
    }

    Caller(Leasehold client) {
        this.client = client;
    }

    /** Runs a statement on the caller's connection. */
    abstract void update(String sql, Object... parameters) throws Exception;

    /** Runs a query for one number on the caller's connection. */
    abstract int query(String sql, Object... parameters) throws Exception;

    abstract String call(String name, Callable<String> body) throws Exception;

    abstract String job(String name, Callable<String> body) throws Exception;

    abstract String lock(String name, boolean hasDb, Callable<String> body) throws Exception;

    abstract String takeWithDb(Take take, Callable<String> body) throws Exception;

    /** Gives the body's first {@code take} with {@code db} a transaction on another connection. */
    abstract void elsewhere(Callable<String> body) throws Exception;

    abstract String savepoint(Callable<String> body) throws Exception;

    abstract void tenant(String name) throws Exception;

    abstract void noteElsewhere(String name) throws Exception;

    void transaction(boolean isReadOnly, Callable<String> body) throws Exception {
        throw new UnsupportedOperationException("this framework has no transactions");
    }

    void afterCommit(Callable<String> body) {
        throw new UnsupportedOperationException("this framework has no callbacks");
    }

    void book(String receipt, String payment, boolean flush) throws Exception {
        update("INSERT INTO bookings VALUES (?, ?)", receipt, payment);
    }

    void debit(String account, boolean flush) throws Exception {
        int balance = query("SELECT balance FROM accounts WHERE name = ?", account);
        Thread.sleep(1);
        update("UPDATE accounts SET balance = ? WHERE name = ?", balance - 1, account);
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
        } catch (Exception failure) {
            return new Outcome(null, describe(failure), events);
        }
    }

    private String runAll(JsonNode steps) throws Exception {
        String last = null;
        for (JsonNode step : steps) {
            String value = run(step);
            if (value != null) {
                last = value;
            }
        }
        return last;
    }

    private String run(JsonNode step) throws Exception {
        String name = step.path("name").asString("");
        Callable<String> body = () -> runAll(step.get("body"));
        switch (step.get("do").asString()) {
            case "call" -> {
                return call(name, body);
            }
            case "job" -> {
                return job(name, body);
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
                return receipt;
            }
            case "respond" -> response = body.call();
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
            case "fail" -> throw new PlannedFailure();
            default -> throw new IllegalArgumentException("unknown step: " + step);
        }
        return null;
    }

    private void recordFailure(Callable<String> body) {
        try {
            body.call();
        } catch (Exception failure) {
            events.add("error " + describe(failure));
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

    private static String describe(Throwable failure) {
        if (failure == null) {
            return "";
        }
        String code = failure instanceof LeaseholdException ours ? ours.code() : "";
        return failure.getClass().getSimpleName() + " " + code + ": " + failure.getMessage() + " "
                + describe(failure.getCause());
    }
}
