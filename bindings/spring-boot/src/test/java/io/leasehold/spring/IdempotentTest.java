package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.PropertyNamingStrategies;
import io.leasehold.FingerprintMismatchException;
import io.leasehold.LeaseLostException;
import io.leasehold.Leasehold;
import io.leasehold.ResultUnavailableException;
import io.leasehold.support.Child;
import java.io.File;
import java.io.IOException;
import java.lang.reflect.Method;
import java.time.Duration;
import java.time.OffsetDateTime;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.util.ReflectionUtils;
import reactor.core.publisher.Mono;
import tools.jackson.databind.json.JsonMapper;

/** Methods whose result is stored. */
class IdempotentTest extends WithContext {
    record Order(long id, Integer total) {
    }

    record Receipt(int chargeNumber) {
    }

    static class Payments {
        private int charges;

        @Idempotent(value = "'charge:' + #order.id", fingerprint = "#order.total", remember = "${remember:7d}")
        public List<Receipt> charge(Order order) throws IOException {
            if (order.total() < 0) {
                throw new IOException("declined");
            }
            return List.of(new Receipt(++charges));
        }

        @Idempotent("'mail:' + #user")
        public void welcome(String user, List<String> sent) {
            sent.add(CurrentLease.get().name());
        }

        @Idempotent("'count'")
        public int count() {
            return ++charges;
        }

        @Idempotent("'time'")
        public OffsetDateTime time(OffsetDateTime time) {
            return time;
        }

        @Idempotent("'task'")
        public Runnable unstorable() {
            return () -> { };
        }
    }

    static class Writing {
        @Autowired
        DataSource source;

        @Transactional
        @Idempotent("'write'")
        public void write(boolean losesLease) {
            new JdbcTemplate(source).update("UPDATE counter SET n = n + 1");
            if (losesLease) {
                CurrentLease.get().setDeadline(Duration.ZERO);
            }
        }
    }

    abstract static class Mistakes {
        @Idempotent("'a'")
        abstract CompletableFuture<String> future();

        @Idempotent("'a'")
        abstract Mono<String> mono();

        @Idempotent("'charge:{id}'")
        abstract void template(long id);

        @Idempotent(value = "'charge:' + #id", fingerprint = "#total")
        abstract void unknown(long id);
    }

    static class Text {
        @Idempotent("'text'")
        public String text(String text) {
            return text;
        }
    }

    /** Runs without Jackson on its class path. */
    static final class WithoutJackson {
        public static void main(String[] args) {
            for (Class<?> bean : List.of(Text.class, Payments.class)) {
                try (AnnotationConfigApplicationContext context = new AnnotationConfigApplicationContext()) {
                    context.registerBean(Leasehold.class, () -> Leasehold.connect("memory:"));
                    context.register(LeaseholdAutoConfiguration.class, bean);
                    context.refresh();
                    Text text = context.getBean(Text.class);
                    System.out.println(text.text("first") + " and " + text.text("second"));
                } catch (RuntimeException refused) {
                    System.out.println(refused.getMessage());
                }
            }
        }
    }

    @Test
    void anotherNodeGetsTheResultWithItsType() {
        ApplicationContextRunner node = application(Payments.class);
        List<String> sent = new ArrayList<>();
        node.run(first -> node.run(second -> {
            for (Payments payments : List.of(first.getBean(Payments.class), second.getBean(Payments.class))) {
                assertThat(payments.charge(new Order(17, 10))).containsExactly(new Receipt(1));
                assertThat(payments.count()).isEqualTo(2);
                payments.welcome("ann", sent);
            }
            assertThat(second.getBean(Payments.class).charge(new Order(18, 10))).containsExactly(new Receipt(1));
        }));
        assertThat(sent).containsExactly("mail:ann");
    }

    @Test
    void failuresReachTheCaller() {
        application(Payments.class).run(context -> {
            Payments payments = context.getBean(Payments.class);
            assertThatThrownBy(() -> payments.charge(new Order(17, -1))).isExactlyInstanceOf(IOException.class);
            assertThatThrownBy(() -> payments.charge(null)).hasMessageContaining("the key");
            payments.charge(new Order(17, 10));
            assertThatThrownBy(() -> payments.charge(new Order(17, 11)))
                    .isInstanceOf(FingerprintMismatchException.class);
            assertThat(payments.unstorable()).isNotNull();
            assertThatThrownBy(payments::unstorable).isInstanceOf(ResultUnavailableException.class);
        });
    }

    @Test
    void theApplicationsMapperOfEitherVersionWritesTheJson() throws Exception {
        application(Payments.class).withBean(ObjectMapper.class,
                        () -> new ObjectMapper().setPropertyNamingStrategy(PropertyNamingStrategies.SNAKE_CASE))
                .run(context -> context.getBean(Payments.class).charge(new Order(2, 10)));
        application(Payments.class).withBean(JsonMapper.class, () -> JsonMapper.builder()
                        .propertyNamingStrategy(tools.jackson.databind.PropertyNamingStrategies.KEBAB_CASE).build())
                .run(context -> context.getBean(Payments.class).charge(new Order(3, 10)));
        assertThat(other.idempotent("charge:2").run(lease -> "again")).isEqualTo("[{\"charge_number\":1}]");
        assertThat(other.idempotent("charge:3").run(lease -> "again")).isEqualTo("[{\"charge-number\":1}]");
    }

    @Test
    void aTimeKeepsItsOffset() {
        OffsetDateTime time = OffsetDateTime.parse("2026-01-01T00:30+02:00");
        application(Payments.class).withBean(JsonMapper.class, JsonMapper::new).run(context ->
                assertThat(context.getBean(Payments.class).time(time)).hasToString(time.toString()));
    }

    @Test
    void onlyACommittedTransactionMarksTheKey() {
        application(TransactionTest.Enabled.class, TransactionTest.Database.class, TransactionTest.Counter.class,
                Writing.class).run(context -> {
                    Writing writing = context.getBean(Writing.class);
                    assertThatThrownBy(() -> writing.write(true)).isInstanceOf(LeaseLostException.class);
                    writing.write(false);
                    writing.write(false);
                    assertThat(context.getBean(TransactionTest.Counter.class).read()).isEqualTo(1);
                });
    }

    @ParameterizedTest
    @CsvSource({"future,cannot be stored", "mono,cannot be stored", "template,LH0587", "unknown,no parameter total"})
    void aMistakeIsExplained(String name, String explanation) {
        Method method = ReflectionUtils.findMethod(Mistakes.class, name, (Class<?>[]) null);
        assertThatThrownBy(() -> IdempotentMethod.of(method, Mistakes.class, text -> text))
                .hasMessageContainingAll("Mistakes." + name, explanation);
    }

    @Test
    void withoutJacksonOnlyTextIsStored() throws Exception {
        String path = Stream.of(System.getProperty("java.class.path").split(File.pathSeparator))
                .filter(entry -> !entry.contains("jackson")).collect(Collectors.joining(File.pathSeparator));
        List<String> command = Child.java(List.of("-cp", path, WithoutJackson.class.getName()));
        try (Child child = new Child(directory, Map.of(), command)) {
            assertThat(child.succeed()).contains("first and first", "cannot be stored without Jackson");
        }
    }
}
