package io.leasehold;

import static java.time.Duration.ZERO;
import static java.time.Duration.ofMillis;
import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.leasehold.support.Child;
import io.leasehold.support.WithClients;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.function.Executable;

/** Errors name what is wrong, and advise only what Java can do. */
class MessagesTest extends WithClients {
    @Test
    void aNullArgumentIsNamed() {
        Map<String, Executable> calls = Map.of(
                "name", () -> client.semaphore(null, 1),
                "names", () -> client.lockAll((String[]) null),
                "a name", () -> client.lockAll("a", null),
                "prefix", () -> client.list(null),
                "wait", () -> client.lock("a").acquireAsync(null),
                "work", () -> client.lock("a").run(null),
                "ttl", () -> client.lock("a").ttl(null),
                "zone", () -> client.job("a").zone(null),
                "on fail", () -> client.job("a").onFail(null),
                "url", () -> Leasehold.connect(null));
        calls.forEach((name, call) ->
                assertThat(assertThrows(NullPointerException.class, call)).hasMessage(name + " must not be null"));
    }

    @Test
    void aMisspeltPeriodNamesNoFlag() {
        Job misspelt = client.job("a").period("dayly");
        assertThat(assertThrows(ConfigException.class, () -> misspelt.run(run -> null)).hint())
                .isEqualTo("did you mean daily?");
    }

    @Test
    void aStackTraceHasTheHint() {
        Job misspelt = client.job("a").period("dayly");
        List<Map.Entry<String, Executable>> calls = List.of(
                Map.entry("known: sqlite:", () -> Leasehold.connect("amqp://127.0.0.1:1")),
                Map.entry("did you mean daily?", () -> misspelt.run(run -> null)),
                Map.entry("did you mean daily?", () -> misspelt.schedule(run -> null)),
                Map.entry("did you mean daily?", () -> misspelt.runAsync(run -> null).join()),
                Map.entry("did you mean daily?", () -> misspelt.runAsync(run -> null, Runnable::run).get()));
        calls.forEach(call ->
                assertThat(assertThrows(Exception.class, call.getValue())).hasStackTraceContaining(call.getKey()));
    }

    @Test
    void aBusyLockIsNamed() throws Exception {
        try (Leasehold shop = Leasehold.builder().url(url).namespace("shop").connect();
                Lease held = shop.lock("inner").acquire()) {
            List<Executable> calls = List.of(
                    () -> shop.lock("outer").run(lease -> shop.lock("inner").acquire(ZERO)),
                    () -> shop.lockAll("a", "inner").acquire(ofMillis(100)));
            calls.forEach(call ->
                    assertThat(assertThrows(BusyException.class, call).lockName()).isEqualTo(held.name()));
        }
    }

    @Test
    void aMockCanConstructEachException() throws Exception {
        for (Class<? extends LeaseholdException> type : List.of(LeaseholdException.class, BusyException.class,
                TimedOutException.class, LeaseLostException.class, LeaseLostAfterCommitException.class,
                StoreException.class, ConfigException.class, UnsupportedException.class, StaleTokenException.class,
                FingerprintMismatchException.class, ResultUnavailableException.class)) {
            LeaseholdException error = type.getConstructor(String.class).newInstance("no luck");
            assertThat(error).hasMessage(error.code() + ": no luck");
        }
        assertThat(new TimedOutException("busy").holder()).isEmpty();
        assertThat(new BusyException("busy").lockName()).isEmpty();
        assertThat(new LeaseLostException("lost").reason()).isEqualTo(LeaseLostException.Reason.EXPIRED);
    }

    static final class LoadsDotenv {
        public static void main(String[] args) {
            List.of("STORE", "NAMESPACE", "SCOPE").forEach(name -> System.setProperty("LEASEHOLD_" + name, "secret"));
            Leasehold.connect("memory:").close();
            try {
                Leasehold.connect().close();
            } catch (ConfigException refusal) {
                System.out.println("refused " + refusal.code());
            }
        }
    }

    @Test
    void aVariableThatIsOnlyASystemPropertyIsRefusedIfItSelectsTheStore() throws Exception {
        try (Child child = new Child(directory, Map.of(), Child.jvmCommand(List.of(), LoadsDotenv.class))) {
            assertThat(child.succeed())
                    .contains("property LEASEHOLD_NAMESPACE", "property LEASEHOLD_SCOPE", "refused LH0588")
                    .doesNotContain("LEASEHOLD_STORE", "secret");
        }
    }

    @Test
    void aTimeoutNamesTheHolder() throws Exception {
        try (Lease held = client.lock("a").note("nightly").acquire()) {
            for (LeaseLock lock : List.of(client.lock("a"), other.lock("a"), other.lockAll("a", "b"))) {
                TimedOutException error = assertThrows(TimedOutException.class, () -> lock.acquire(ofMillis(100)));
                assertThat(error).hasMessageContainingAll("is held by", "nightly", "reentrant()");
                assertThat(error.holder().orElseThrow().token()).isEqualTo(held.token());
            }
        }
    }
}
