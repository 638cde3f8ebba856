package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.zaxxer.hikari.HikariDataSource;
import io.leasehold.ConfigException;
import io.leasehold.FingerprintMismatchException;
import io.leasehold.Leasehold;
import io.leasehold.support.Ledger;
import jakarta.annotation.PostConstruct;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.transaction.TransactionDefinition;
import org.springframework.transaction.annotation.Transactional;
import reactor.core.publisher.Mono;
import reactor.core.scheduler.Schedulers;

/** With {@code leasehold.strict}, a mistake stops the start, the work or its commit, and never causes a repeat. */
class StrictTest extends WithLedger {
    private Bank bank;
    private Leasehold own;

    static class SelfCall {
        public void outer() {
            inner();
        }

        @Locked("'a'")
        public void inner() {
        }
    }

    static class SetUp {
        @PostConstruct
        @Locked("'a'")
        public void start() {
        }
    }

    static class OnEveryNode {
        @Scheduled(fixedDelay = 60_000)
        @Locked("'a'")
        public void run() {
        }
    }

    static class Sum {
        @Locked("#a + #b")
        public void run(long a, long b) {
        }
    }

    static class Twins {
        @Idempotent("#id")
        public void charge(String id) {
        }

        @Idempotent("#id")
        public void refund(String id) {
        }
    }

    static class Unscheduled {
        @Scheduled(cron = "@daily")
        @LockedJob("report")
        public void run() {
        }
    }

    static class Card {
        final String number;
        Card self = this;

        Card(String number) {
            this.number = number;
        }
    }

    static class Amount {
        @Override
        public boolean equals(Object that) {
            return that instanceof Amount;
        }

        @Override
        public int hashCode() {
            return 255;
        }
    }

    record Order(Object part) {
    }

    static class Bank {
        @Transactional(rollbackFor = Exception.class)
        @Idempotent(value = "'pay:' + #id", db = true)
        public String pay(int id, Callable<String> work) throws Exception {
            return work.call();
        }

        @Idempotent("'mail:' + #id")
        public String mail(int id, Callable<String> work) throws Exception {
            return work.call();
        }

        @Locked("'a'")
        public String locked(Callable<String> work) throws Exception {
            return work.call();
        }

        @Locked(value = "'smtp'", permits = "2")
        public String throttled(Callable<String> work) throws Exception {
            return work.call();
        }

        @Idempotent(value = "'order:' + #id", fingerprint = "#order")
        public String order(int id, Order order) {
            return "ordered";
        }
    }

    static class Detached {
        final Iterable<String> lazy = () -> {
            throw new IllegalStateException("no session");
        };
    }

    private ApplicationContextRunner strict(Class<?>... beans) {
        return application(beans).withPropertyValues("leasehold.strict=true");
    }

    private void withBank(Check check) throws Exception {
        run("postgres", strict(Jdbc.class, Bank.class), () -> {
            bank = context.getBean(Bank.class);
            own = context.getBean(Leasehold.class);
            check.run();
        });
    }

    private static void assertRefused(String code, Check call) {
        assertThatThrownBy(call::run)
                .isInstanceOfSatisfying(ConfigException.class, error -> assertThat(error.code()).isEqualTo(code));
    }

    private static String notReached() {
        throw new AssertionError("the work has begun");
    }

    static Stream<Arguments> declarations() {
        return Stream.of(Arguments.of(SelfCall.class, "LH0581"), Arguments.of(SetUp.class, "LH0581"),
                Arguments.of(OnEveryNode.class, "LH0533"), Arguments.of(Sum.class, "LH0504"),
                Arguments.of(Twins.class, "LH0503"));
    }

    @ParameterizedTest
    @MethodSource("declarations")
    void aMistakenDeclarationStopsTheStart(Class<?> bean, String code) {
        assertThat(failureOf(strict(bean))).contains(code);
        assertThat(failureOf(application(bean))).isEmpty();
    }

    @Test
    void aTestMayLeaveSchedulingOffButNotAUnit() {
        assertThat(failureOf(strict(Unscheduled.class))).isEmpty();
        assertThat(failureOf(strict().withPropertyValues("leasehold.ttl=300"))).contains("LH0531");
    }

    @Test
    void workWithoutDbIsRefusedBeforeItBeginsInATransaction() throws Exception {
        withBank(() -> {
            assertRefused("LH0542", () -> inTransaction(true, () -> bank.mail(1, StrictTest::notReached)));
            assertRefused("LH0542", () -> inTransaction(true, () -> own.job("j").run(run -> notReached())));
            assertRefused("LH0542", () -> inTransaction(true, () -> own.idempotent("k").run(lease -> notReached())));
            assertRefused("LH0543", () -> inTransaction(true, () -> bank.locked(StrictTest::notReached)));
            assertRefused("LH0541", () -> inTransaction(true, () -> own.lock("a").run(lease -> book())));
            assertThat(ledger.effects()).isZero();
            assertThat(List.of("a", "j", "k", "mail:1")).allMatch(this::isFree);

            inTransaction(true, () -> bank.throttled(this::book));
            assertThat(bank.mail(1, () -> "sent")).isEqualTo("sent");
        });
    }

    @Test
    void aMistakeInWorkWithDbRollsItBackEvenIfTheErrorIsCaught() throws Exception {
        withBank(() -> {
            assertRefused("LH0543", () -> bank.pay(1, () -> bank.locked(this::book)));
            assertRefused("LH0522", () -> bank.pay(1, () -> book() + "x".repeat(70_000)));
            assertRefused("LH0521", () -> bank.pay(1, () -> book() + "\ud800"));
            try (Ledger elsewhere = new Ledger("sqlite")) {
                JdbcTemplate second = new JdbcTemplate(elsewhere.source());
                assertRefused("LH0562", () -> bank.pay(1, () -> book() + second.queryForList("SELECT 1")));
            }
            transaction.setPropagationBehavior(TransactionDefinition.PROPAGATION_REQUIRES_NEW);
            assertRefused("LH0563", () -> bank.pay(1, () -> {
                assertRefused("LH0563", () -> inTransaction(true, this::book));
                return book();
            }));
            assertThat(ledger.effects()).isZero();
            assertThat(bank.pay(1, this::book)).isEqualTo(bank.pay(1, StrictTest::notReached));
        });
    }

    @Test
    void aMistakeInWorkWithoutDbOnlyWarns(CapturedOutput output) throws Exception {
        withBank(() -> {
            bank.mail(1, () -> {
                inTransaction(true, () -> own.lock("a").run(lease -> book()));
                return "sent";
            });
            assertThat(bank.mail(1, StrictTest::notReached)).isEqualTo("sent");
            assertThat(output).contains("LH0541");
        });
    }

    @Test
    void anEventLoopIsNotBlocked() {
        strict(Bank.class).run(started -> assertRefused("LH0584", () -> Mono
                .fromCallable(() -> started.getBean(Bank.class).locked(StrictTest::notReached))
                .subscribeOn(Schedulers.parallel()).block()));
    }

    @Test
    void aReadOnlyPoolIsAccepted() throws Exception {
        try (HikariDataSource replica = new HikariDataSource()) {
            withBank(() -> {
                replica.setDataSource(ledger.source());
                replica.setReadOnly(true);
                Callable<String> read = () -> new JdbcTemplate(replica).queryForObject("SELECT 'read'", String.class);
                assertThat(bank.pay(1, read)).isEqualTo("read");
                String ofCall = context.getBean(Leasehold.class).idempotent("b").in(pool)
                        .run((lease, connection) -> read.call());
                assertThat(ofCall).isEqualTo("read");
            });
        }
    }

    @Test
    void aMissingFieldOfSpringIsOnlyAWarning(CapturedOutput output) {
        assertThat(new Reflected("a text").fieldOfSpring("renamed")).isNull();
        assertThat(output).contains("LH0576", "renamed");
    }

    @Test
    void aFingerprintHasTheFieldsOfAnObjectWithoutAText() throws Exception {
        strict(Bank.class).run(started -> {
            Bank shop = started.getBean(Bank.class);
            shop.order(1, new Order(new Card("4242")));
            assertThat(shop.order(1, new Order(new Card("4242")))).isEqualTo("ordered");
            assertThatThrownBy(() -> shop.order(1, new Order(new Card("1111"))))
                    .isInstanceOf(FingerprintMismatchException.class);
            assertRefused("LH0508", () -> shop.order(2, new Order(new Object())));
            assertRefused("LH0508", () -> shop.order(2, new Order(new Detached())));
        });
        // Stored fingerprints have this text.
        NameExpression expression =
                new NameExpression("#order", Bank.class.getMethod("order", int.class, Order.class), true);
        assertThat(Fingerprint.of(expression, new Object[] {1, new Order(new Amount())}).canonical())
                .isEqualTo("Order[part=40:io.leasehold.spring.StrictTest$Amount@ff]");
    }
}
