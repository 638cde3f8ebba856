package io.leasehold;

import static io.leasehold.support.Refusals.never;
import static org.assertj.core.api.Assertions.assertThat;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.fasterxml.jackson.annotation.JsonBackReference;
import com.fasterxml.jackson.annotation.JsonIgnore;
import com.fasterxml.jackson.annotation.JsonManagedReference;
import com.fasterxml.jackson.annotation.JsonProperty;
import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import io.leasehold.support.Ledger;
import io.leasehold.support.WithClients;
import java.math.BigDecimal;
import java.util.Arrays;
import java.util.Date;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;

/** The first caller gets its own value. A repeat gets a faithful copy, or an error. */
class ResultsTest extends WithClients {
    private static final ObjectMapper JSON =
            new ObjectMapper().disable(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES);

    record Result(Class<?> declared, Object value) implements JsonCodec<Object> {
        @Override
        public String toJson(Object result) throws Exception {
            return JSON.writeValueAsString(result);
        }

        @Override
        public Object fromJson(String json) throws Exception {
            return JSON.readValue(json, declared);
        }
    }

    record Receipt(UUID id, BigDecimal total, Set<String> tags, Date paid, byte[] signature, TimeUnit unit) {
    }

    record User(String name, @JsonIgnore String passwordHash) {
    }

    record Team(List<User> members) {
    }

    record Card(String number) {
        @JsonProperty("number")
        @Override
        public String number() {
            return "****";
        }
    }

    static class Order {
        @JsonManagedReference
        public List<Line> lines = List.of();
        private transient String cache;
    }

    static final class GiftOrder extends Order {
        public String greeting = "enjoy";
    }

    static final class Line {
        @JsonBackReference
        public Order order;
        public int count = 2;
    }

    private static Receipt receipt() {
        return new Receipt(UUID.randomUUID(), new BigDecimal("49.90"), Set.of("a", "b", "c"), new Date(),
                new byte[] {1, 2}, TimeUnit.DAYS);
    }

    static Stream<Result> kept() {
        Order order = new Order();
        order.lines = List.of(new Line(), new Line());
        order.lines.forEach(line -> line.order = order);
        order.cache = "computed";
        Map<String, Object> data = Map.of("id", UUID.randomUUID(), "count", 5L, "total", new BigDecimal("49.90"),
                "unit", TimeUnit.DAYS, "notes", Arrays.asList("a", null), "paid", new Date());
        return Stream.of(new Result(Receipt.class, receipt()), new Result(Order.class, order),
                new Result(Object.class, data), new Result(User.class, new User("ada", null)),
                new Result(JsonNode.class, JSON.createObjectNode().put("id", 5L)));
    }

    static Stream<Result> lossy() {
        return Stream.of(new Result(Object.class, receipt()), new Result(List.class, List.of(receipt())),
                new Result(Map.class, Map.of("receipt", receipt())), new Result(Order.class, new GiftOrder()),
                new Result(User.class, new User("ada", "hash")), new Result(Card.class, new Card("4242")),
                new Result(Team.class, new Team(List.of(new User("ada", "hash")))));
    }

    @ParameterizedTest
    @MethodSource("kept")
    void aRepeatGetsACopyOfPlainDataAndOfADeclaredType(Result result) throws Exception {
        assertThat(client.idempotent("a").run(result, lease -> result.value())).isSameAs(result.value());
        Object copy = other.idempotent("a").run(result, lease -> never());
        assertThat(copy).isInstanceOf(result.declared()).usingRecursiveComparison()
                .isEqualTo(result.fromJson(result.toJson(result.value())));
    }

    @ParameterizedTest
    @MethodSource("lossy")
    void aResultThatWouldChangeIsNotStored(Result result) throws Exception {
        assertThat(client.idempotent("a").run(result, lease -> result.value())).isSameAs(result.value());
        assertThrows(ResultUnavailableException.class, () -> other.idempotent("a").run(result, lease -> never()));

        try (Ledger ledger = new Ledger("sqlite")) {
            DatabaseCall call = client.idempotent("b").in(ledger.source());
            Object first = call.run(result, (lease, connection) -> {
                Ledger.book(connection);
                return result.value();
            });
            assertThat(first).isSameAs(result.value());
            assertThrows(ResultUnavailableException.class, () -> call.run(result, (lease, connection) -> never()));
            assertThat(ledger.effects()).isEqualTo(1);
        }
    }
}
