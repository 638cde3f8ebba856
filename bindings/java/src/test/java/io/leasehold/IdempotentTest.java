package io.leasehold;

import static io.leasehold.support.Await.inThread;
import static io.leasehold.support.Await.result;
import static io.leasehold.support.Await.until;
import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.leasehold.support.Environment;
import io.leasehold.support.Warnings;
import io.leasehold.support.WithClients;
import java.io.IOException;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.Future;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.NullSource;
import org.junit.jupiter.params.provider.ValueSource;

class IdempotentTest extends WithClients {
    /** Decodes every number as a {@code Long}. */
    private static final JsonCodec<Number> NUMBERS = new JsonCodec<>() {
        @Override
        public String toJson(Number value) {
            return value.toString();
        }

        @Override
        public Number fromJson(String json) {
            return Long.valueOf(json);
        }
    };

    private static <T> T repeated(Lease lease) {
        throw new AssertionError("the work was repeated");
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void atMostFreesTheKeyAndLateWorkStoresItsResultUnlessARetryHas(boolean isRetried) throws Exception {
        String late = client.idempotent("pay").ttl(Duration.ofHours(1)).atMost(Duration.ofSeconds(1)).run(lease -> {
            until(() -> isFree("pay"));
            assertThat(assertThrows(LeaseLostException.class, lease::check).reason())
                    .isEqualTo(LeaseLostException.Reason.HELD_TOO_LONG);
            if (isRetried) {
                other.idempotent("pay").run(retry -> "retry");
            }
            return "late";
        });
        assertThat(late).isEqualTo("late");
        assertThat(other.idempotent("pay").run(IdempotentTest::repeated)).isEqualTo(isRetried ? "retry" : "late");
    }

    @Test
    void concurrentCallersOnRedisGetOneResult() throws Exception {
        String key = Environment.newName();
        AtomicInteger charges = new AtomicInteger();
        IdempotentCall.Work<String, RuntimeException> charge = lease -> "charge " + charges.incrementAndGet();
        try (Leasehold first = Leasehold.connect(Environment.url("redis"));
                Leasehold second = Leasehold.connect(Environment.url("redis"))) {
            List<Future<String>> calls = IntStream.range(0, 50).mapToObj(index -> index % 2 == 0
                    ? first.idempotent(key).runAsync(charge) : inThread(() -> second.idempotent(key).run(charge)))
                    .toList();
            for (Future<String> call : calls) {
                assertThat(result(call)).isEqualTo("charge 1");
            }
        }
        assertThat(charges).hasValue(1);
    }

    @ParameterizedTest
    @NullSource
    @ValueSource(strings = {"", "null", "{\"a\":1}", "line\n\0 \uD83D\uDD12"})
    void textComesBackUnchangedUnderAnyKey(String text) throws Exception {
        String key = "key\n" + text + "x".repeat(2000);
        assertThat(client.idempotent(key).run(lease -> text)).isEqualTo(text);
        assertThat(other.idempotent(key).<RuntimeException>run(IdempotentTest::repeated)).isEqualTo(text);
    }

    @Test
    void theFirstCallerGetsItsOwnValueAndARepeatTheDecodedOne() throws Exception {
        assertThat(client.idempotent("a").run(NUMBERS, lease -> 17)).isEqualTo(17);
        assertThat(result(other.idempotent("a").runAsync(NUMBERS, IdempotentTest::repeated))).isEqualTo(17L);
    }

    @Test
    void anExceptionIsNotStoredAndForgetRemovesAResult() throws Exception {
        IdempotentCall call = client.idempotent("a");
        assertThrows(IOException.class, () -> call.run(lease -> {
            throw new IOException();
        }));
        assertThat(call.run(lease -> "second")).isEqualTo("second");
        assertThat(call.forget()).isTrue();
        assertThat(call.run(lease -> "third")).isEqualTo("third");
    }

    @Test
    void aResultEndsWithItsLifetime() throws Exception {
        IdempotentCall call = client.idempotent("a").remember(Duration.ofMillis(100));
        call.run(lease -> "first");
        until(() -> call.run(lease -> "second").equals("second"));
    }

    @Test
    void anotherFingerprintAndAnEmptyKeyAreRefused() throws Exception {
        IdempotentCall call = client.idempotent("a");
        call.fingerprint("10.00").run(lease -> "paid");
        assertThrows(FingerprintMismatchException.class, () -> call.fingerprint("99.00").run(lease -> "again"));
        assertThat(call.fingerprint("10.00").run(lease -> "again")).isEqualTo("paid");
        assertThrows(ConfigException.class, () -> client.idempotent("").run(lease -> "never"));
    }

    @Test
    void aResultThatCannotBeStoredStillMarksItsKey() throws Exception {
        Warnings warnings = new Warnings("unstorable");
        String large = "x".repeat(70_000);
        assertThat(client.idempotent("large").run(lease -> large)).isEqualTo(large);
        assertThat(client.idempotent("half").run(lease -> "\uD83D")).isEqualTo("\uD83D");
        assertThat(client.idempotent("unstorable").run(NUMBERS, lease -> 47.11)).isEqualTo(47.11);
        for (String key : List.of("large", "half", "unstorable")) {
            assertThrows(ResultUnavailableException.class, () -> other.idempotent(key).run(lease -> "again"));
        }
        assertThat(warnings.all()).anyMatch(it -> it.contains("NumberFormat")).noneMatch(it -> it.contains("47.11"));
    }

    @Test
    void aResultOfAnotherTypeIsRefusedWithoutBeingShown() throws Exception {
        client.idempotent("a").run(lease -> "card 4242");
        assertThat(assertThrows(ResultUnavailableException.class, () -> other.idempotent("a").run(NUMBERS, lease -> 1)))
                .hasNoCause().hasMessageNotContaining("4242");
    }

    @Test
    void finishedWorkIsMarkedAfterALossOrAnInterrupt() throws Exception {
        assertThat(client.idempotent("a").run(lease -> {
            other.breakLeaseNow("a", lease.token());
            assertThrows(LeaseLostException.class, lease::renew);
            Thread.currentThread().interrupt();
            return "paid";
        })).isEqualTo("paid");
        assertThat(Thread.interrupted()).isTrue();
        assertThat(other.idempotent("a").run(lease -> "again")).isEqualTo("paid");
    }

    @Test
    void othersSeeTheNoteDuringTheWork() throws Exception {
        client.idempotent("pay").note("order 17").run(lease -> {
            assertThat(other.inspect("pay").holders().get(0).note()).contains("order 17");
            return null;
        });
    }

    @Test
    void aWaitRunsOutAndACancelledCallIsTakenOver() throws Exception {
        CountDownLatch started = new CountDownLatch(1);
        CompletableFuture<String> first = client.idempotent("a").runAsync(lease -> {
            started.countDown();
            new CountDownLatch(1).await();
            return "first";
        });
        started.await();
        IdempotentCall call = other.idempotent("a");
        assertThrows(BusyException.class, () -> call.waitFor(Duration.ofMillis(20)).run(lease -> "early"));
        assertThat(other.idempotent("b").run(lease -> "unblocked")).isEqualTo("unblocked");
        first.cancel(true);
        assertThat(call.run(lease -> "second")).isEqualTo("second");
    }
}
