package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatNoException;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.ConfigException;
import io.leasehold.FingerprintMismatchException;
import io.leasehold.Leasehold;
import jakarta.annotation.PostConstruct;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;
import net.javacrumbs.shedlock.spring.annotation.SchedulerLock;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.Arguments;
import org.junit.jupiter.params.provider.MethodSource;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import reactor.core.publisher.Mono;
import reactor.core.scheduler.Schedulers;

/** A mistake stops the start, the work or its commit. Only those that are warnings need {@code leasehold.strict}. */
class RefusalTest extends WithLedger {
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

    record Ids(long user, Integer order) {
    }

    static class SumOfProperties {
        @Idempotent("#ids.user + #ids.order() + ':pay'")
        public void run(Ids ids) {
        }
    }

    static class Template {
        @Locked("'order:{id}'")
        public void run(long id) {
        }
    }

    static class Lenient {
        @Transactional(noRollbackFor = IllegalStateException.class)
        @Idempotent(value = "'pin:' + #id", db = true)
        public void check(long id) {
        }
    }

    interface Gateway {
        @Idempotent("'gateway:' + #id")
        void charge(long id);
    }

    static class FirstGateway implements Gateway {
        @Override
        public void charge(long id) {
        }
    }

    static class SecondGateway implements Gateway {
        @Override
        public void charge(long id) {
        }
    }

    /** These only resemble mistakes. */
    static class Correct {
        @Idempotent("'charge:'.concat(#id)")
        public void charge(String id) {
        }

        @Idempotent("'refund:'.concat(#id)")
        public void refund(String id) {
        }

        @Idempotent("#ids.user")
        public void welcome(Ids ids) {
        }

        @Idempotent(value = "#ids.order", fingerprint = "#net + #tax")
        public void ship(Ids ids, long net, long tax) {
        }

        @Locked("'shard:' + (#a + #b) % 16 + ':' + (#a + 1) + ':' + #a + #b")
        public void shard(long a, long b) {
        }

        @Scheduled(cron = "@daily")
        @SchedulerLock(name = "report")
        @Locked("'report'")
        public void report() {
        }
    }

    static class Verbatim {
        @Idempotent(value = "'order:' + #id", verbatim = true)
        public String charge(String id) {
            return CurrentLease.get().name();
        }

        @Idempotent(value = "#a + #b", verbatim = true)
        public String add(long a, long b) {
            return CurrentLease.get().name();
        }

        @Locked(value = "'order:{id}'", verbatim = true)
        public String constant(long id) {
            return CurrentLease.get().name();
        }

        @Scheduled(cron = "-")
        @LockedJob(value = "'report'", verbatim = true)
        public void report(List<String> names) {
            names.add(CurrentLease.get().name());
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

        @Idempotent(value = "'charge:' + #id", withoutDb = true)
        public String charge(String id, Callable<String> work) throws Exception {
            return work.call();
        }

        @Transactional(propagation = Propagation.REQUIRES_NEW)
        @Idempotent("'audit'")
        public String audit(Callable<String> work) throws Exception {
            return work.call();
        }

        @Scheduled(cron = "-")
        @LockedJob("report")
        public void report(Callable<String> work) throws Exception {
            work.call();
        }

        @Scheduled(cron = "-")
        @LockedJob(value = "export", withoutDb = true)
        public void export(Callable<String> work) throws Exception {
            work.call();
        }

        @Locked("'a'")
        public String locked(Callable<String> work) throws Exception {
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

    private void withBank(boolean isStrict, Check check) throws Exception {
        run("postgres", application(Jdbc.class, Bank.class).withPropertyValues("leasehold.strict=" + isStrict), () -> {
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
                Arguments.of(Twins.class, "LH0503"), Arguments.of(SumOfProperties.class, "LH0504"),
                Arguments.of(Template.class, "LH0587"), Arguments.of(Lenient.class, "LH0569"));
    }

    @ParameterizedTest
    @MethodSource("declarations")
    void aMistakenDeclarationStopsTheStart(Class<?> bean, String code) {
        assertThat(failureOf(application(bean))).contains(code);
    }

    @Test
    void whatOnlyResemblesAMistakeStarts() {
        assertThat(failureOf(strict(Correct.class, FirstGateway.class, SecondGateway.class))).isEmpty();
    }

    @Test
    void verbatimKeepsTheText() {
        strict(Bank.class, Verbatim.class).run(started -> {
            Verbatim bean = started.getBean(Verbatim.class);
            List<String> names = new ArrayList<>(List.of(bean.charge("null"), bean.add(1, 2), bean.constant(7)));
            bean.report(names);
            assertThat(names).containsExactly("order:null", "3", "order:{id}", "'report'");
        });
    }

    @Test
    void aKeyWithAnAbsentPartIsRefused() {
        application(Bank.class).run(started -> {
            Bank shop = started.getBean(Bank.class);
            assertRefused("LH0501", () -> shop.charge("", RefusalTest::notReached));
            assertRefused("LH0501", () -> shop.charge("null", RefusalTest::notReached));
            assertThatThrownBy(() -> shop.charge(null, RefusalTest::notReached)).hasMessageContaining("is null");
        });
    }

    @Test
    void aTestMayLeaveSchedulingOff() {
        assertThat(failureOf(strict(Unscheduled.class))).isEmpty();
    }

    @Test
    void workWithoutDbIsRefusedBeforeItBeginsInATransaction() throws Exception {
        withBank(false, () -> {
            Callable<String> mail = () -> bank.mail(1, RefusalTest::notReached);
            assertThatThrownBy(() -> inTransaction(true, mail::call))
                    .hasMessageMatching("(?s).*LH0542.*withoutDb = true.* db = true.*");
            assertRefused("LH0542", () -> bank.pay(1, mail));
            assertRefused("LH0542", () -> own.idempotent("outer").in(pool).run((lease, connection) -> mail.call()));
            assertRefused("LH0542", () -> inTransaction(true, () -> bank.report(RefusalTest::notReached)));
            assertRefused("LH0542", () -> inTransaction(true, () -> own.job("j").run(run -> notReached())));
            assertRefused("LH0542", () -> inTransaction(true, () -> own.idempotent("k").run(lease -> notReached())));
            assertThat(List.of("report", "j", "k", "mail:1")).allMatch(this::isFree);
            assertThat(bank.mail(1, () -> "sent")).isEqualTo("sent");
        });
    }

    @Test
    void workThatIsUnrelatedToTheTransactionOutlastsItsRollback() throws Exception {
        withBank(true, () -> {
            AtomicInteger effects = new AtomicInteger();
            Callable<String> effect = () -> "effect " + effects.incrementAndGet();
            for (int attempt = 0; attempt < 2; attempt++) {
                inTransaction(false, () -> {
                    assertThat(bank.charge("1", effect)).isEqualTo("effect 1");
                    bank.audit(this::book);
                });
            }
            assertThat(ledger.effects()).isOne();
            bank.pay(1, () -> {
                bank.export(effect);
                return bank.charge("2", effect);
            });
            assertThat(effects).hasValue(3);
        });
    }

    @Test
    void aTransactionThatCannotRollTheWorkBackRefusesNothing() throws Exception {
        withBank(true, () -> {
            inTransaction(true, () -> TransactionSynchronizationManager.registerSynchronization(
                    new TransactionSynchronization() {
                        @Override
                        public void afterCommit() {
                            assertThatNoException().isThrownBy(() -> bank.mail(1, () -> "after the commit"));
                        }
                    }));
            transaction.setReadOnly(true);
            inTransaction(true, () -> bank.mail(2, () -> "in a read"));
            assertThat(bank.mail(1, RefusalTest::notReached)).isEqualTo("after the commit");
            assertThat(bank.mail(2, RefusalTest::notReached)).isEqualTo("in a read");
        });
    }

    @Test
    void withStrictAResultThatCannotBeStoredRollsItsWorkBack() throws Exception {
        withBank(true, () -> {
            assertRefused("LH0522", () -> bank.pay(1, () -> book() + "x".repeat(70_000)));
            assertRefused("LH0521", () -> bank.pay(1, () -> book() + "\ud800"));
            assertThat(ledger.effects()).isZero();
            assertThat(bank.pay(1, this::book)).isEqualTo(bank.pay(1, RefusalTest::notReached));
        });
    }

    @Test
    void anEventLoopIsNotBlocked() {
        strict(Bank.class).run(started -> assertRefused("LH0584", () -> Mono
                .fromCallable(() -> started.getBean(Bank.class).locked(RefusalTest::notReached))
                .subscribeOn(Schedulers.parallel()).block()));
    }

    @Test
    void aMissingFieldOfSpringIsRefused() {
        assertRefused("LH0576", () -> new Reflected("a text").fieldOfSpring("renamed"));
    }

    @Test
    void aFingerprintHasTheFieldsOfAnObjectWithoutAText() throws Exception {
        application(Bank.class).run(started -> {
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
                new NameExpression("#order", Bank.class.getMethod("order", int.class, Order.class));
        assertThat(Fingerprint.of(expression, new Object[] {1, new Order(new Amount())}).canonical())
                .isEqualTo("Order[part=41:io.leasehold.spring.RefusalTest$Amount@ff]");
    }
}
