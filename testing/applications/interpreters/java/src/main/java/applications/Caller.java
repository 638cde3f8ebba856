package applications;

import io.leasehold.LeaseholdException;
import java.time.Duration;
import java.util.Collections;
import java.util.Map;
import java.util.concurrent.Callable;
import tools.jackson.databind.JsonNode;

/** One request of an application, with the steps that all frameworks run alike. */
abstract class Caller {
    static final Duration TTL = Duration.ofMinutes(2);
    static final Duration WAIT = Duration.ofMinutes(5);
    static final String INSERT_NOTE = "INSERT INTO notes VALUES (?)";

    private String response;

    static final class PlannedFailure extends RuntimeException {
        private static final long serialVersionUID = 1L;

        PlannedFailure() {
            super("planned failure");
        }
    }

    /** Runs a statement on the caller's connection. */
    abstract void update(String sql, Object... parameters) throws Exception;

    /** Runs a query for one number on the caller's connection. */
    abstract int query(String sql, Object... parameters) throws Exception;

    abstract String call(String name, Callable<String> body) throws Exception;

    abstract String job(String name, Callable<String> body) throws Exception;

    abstract String lock(String name, boolean hasDb, Callable<String> body) throws Exception;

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

    /** Returns the caller's part of the reply. */
    final Map<String, String> serve(JsonNode steps) {
        try {
            runAll(steps);
            return Collections.singletonMap("response", response);
        } catch (Exception failure) {
            return Map.of("error", describe(failure));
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
            case "fail" -> throw new PlannedFailure();
            default -> throw new IllegalArgumentException("unknown step: " + step);
        }
        return null;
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
