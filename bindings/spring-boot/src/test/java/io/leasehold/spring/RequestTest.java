package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.fasterxml.jackson.annotation.JsonProperty;
import io.leasehold.FingerprintMismatchException;
import io.leasehold.ResultUnavailableException;
import io.leasehold.support.Warnings;
import java.math.BigDecimal;
import java.time.OffsetDateTime;
import java.util.List;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import reactor.core.publisher.Mono;

/** Which requests count as the same, and what the first of them gets back. */
class RequestTest extends WithContext {
    record Upload(String name, byte[] content) {
    }

    record Pair(String first, String second) {
    }

    record Stamped(String item, long time) {
        @Override
        public String toString() {
            return item;
        }
    }

    public static class Receipt {
        public int cents = 10;
        @JsonProperty(access = JsonProperty.Access.READ_ONLY)
        public String number;
    }

    public static class GiftReceipt extends Receipt {
        public String greeting = "enjoy";
    }

    static class Requests {
        @Idempotent(value = "'send:' + #key", fingerprint = "#content")
        public String send(int key, Object content) {
            return UUID.randomUUID().toString();
        }

        @Idempotent(value = "'pay:' + #key", fingerprint = "#amount + ' EUR'")
        public String pay(int key, BigDecimal amount) {
            return UUID.randomUUID().toString();
        }

        @Idempotent("'receipt:' + #key")
        public Receipt receipt(int key, Receipt receipt) {
            return receipt;
        }

        @Idempotent("'any:' + #key")
        public Object any(int key, Object result) {
            return result;
        }

        @Idempotent("'map'")
        public Map<String, Object> map(Map<String, Object> map) {
            return map;
        }
    }

    @Test
    void equalContentMatchesAndOtherContentDoesNot() {
        OffsetDateTime time = OffsetDateTime.parse("2026-01-01T12:00+02:00");
        List<List<Object>> sameAndOther = List.of(
                List.of(new BigDecimal("49.9"), new BigDecimal("49.90"), new BigDecimal("49.91")),
                List.of(time, OffsetDateTime.parse("2026-01-01T10:00Z"), time.plusSeconds(1)),
                List.of(new Upload("a", new byte[] {1}), new Upload("a", new byte[] {1}), new Upload("a", new byte[1])),
                List.of(new Pair("a", null), new Pair("a", null), new Pair("a", "null")),
                List.of(List.of("1, 2", "3"), new String[] {"1, 2", "3"}, List.of("1", "2, 3")),
                List.of(new Stamped("tea", 1), new Stamped("tea", 2), new Stamped("milk", 1)));
        application(Requests.class).run(context -> {
            Requests requests = context.getBean(Requests.class);
            for (List<Object> contents : sameAndOther) {
                int key = sameAndOther.indexOf(contents);
                assertThat(requests.send(key, contents.get(0))).isEqualTo(requests.send(key, contents.get(1)));
                assertThatThrownBy(() -> requests.send(key, contents.get(2)))
                        .isInstanceOf(FingerprintMismatchException.class);
            }
            String paid = requests.pay(1, new BigDecimal("49.90"));
            assertThat(requests.pay(1, new BigDecimal("49.9"))).isEqualTo(paid);
            // A caller without a canonical form compares the text, as older nodes do.
            assertThat(other.idempotent("pay:1").fingerprint("49.90 EUR").run(lease -> "again")).isEqualTo(paid);
        });
    }

    @Test
    void anAbsentFingerprintIsAValueOfItsOwn() {
        application(Requests.class).run(context -> {
            Requests requests = context.getBean(Requests.class);
            assertThat(requests.send(1, null)).isEqualTo(requests.send(1, null));
            assertThat(requests.pay(1, null)).isEqualTo(requests.pay(1, null));
            requests.send(2, "null");
            assertThatThrownBy(() -> requests.send(1, "null")).isInstanceOf(FingerprintMismatchException.class);
            assertThatThrownBy(() -> requests.send(2, null)).isInstanceOf(FingerprintMismatchException.class);
            assertThatThrownBy(() -> requests.pay(1, BigDecimal.ONE)).isInstanceOf(FingerprintMismatchException.class);
        });
    }

    @Test
    void aRepeatGetsNoCopyThatHasLostData() {
        Warnings warnings = new Warnings("the result of ");
        application(Requests.class).run(context -> {
            Requests requests = context.getBean(Requests.class);
            Receipt numbered = new Receipt();
            numbered.number = "R-17";
            List<Receipt> receipts = List.of(new GiftReceipt(), numbered);
            for (Receipt receipt : receipts) {
                int key = receipts.indexOf(receipt);
                assertThat(requests.receipt(key, receipt)).isSameAs(receipt);
                assertThatThrownBy(() -> requests.receipt(key, null)).isInstanceOf(ResultUnavailableException.class);
            }
            List<Object> untyped =
                    List.of(new Receipt(), Map.of("body", new Receipt()), List.of(new Pair("a", "b")));
            for (Object result : untyped) {
                int key = untyped.indexOf(result);
                assertThat(requests.any(key, result)).isSameAs(result);
                assertThatThrownBy(() -> requests.any(key, null)).isInstanceOf(ResultUnavailableException.class);
            }
        });
        assertThat(warnings.all().toString()).contains("of receipt:0", "of any:1").doesNotContain("R-17");
    }

    @Test
    void plainDataAndDeclaredTypesAreReplayed() {
        application(Requests.class).run(context -> {
            Requests requests = context.getBean(Requests.class);
            Receipt plain = new Receipt();
            plain.cents = 4990;
            assertThat(requests.receipt(7, plain)).isSameAs(plain);
            assertThat(requests.receipt(7, null).cents).isEqualTo(4990);
            Map<String, Object> data = Map.of("state", "paid", "lines", List.of(1, 2));
            assertThat(requests.map(data)).isEqualTo(requests.map(null));
        });
    }

    @Test
    void workThatIsDeclaredAsAnObjectIsNotDoneBeforeItHasRun() {
        application(Requests.class).run(context -> {
            Requests requests = context.getBean(Requests.class);
            for (Object unfinished : List.of(Mono.just("paid"), Stream.of("paid"))) {
                assertThatThrownBy(() -> requests.any(7, unfinished)).isInstanceOf(RuntimeException.class);
            }
            assertThat(requests.any(7, "first")).isEqualTo("first");
            CompletableFuture<String> future = CompletableFuture.supplyAsync(() -> "paid");
            assertThat(requests.any(8, future)).isSameAs(future);
            assertThat(future).isDone();
            assertThatThrownBy(() -> requests.any(8, null)).isInstanceOf(ResultUnavailableException.class);
        });
    }
}
