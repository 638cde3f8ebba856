package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;

import io.leasehold.Lease;
import io.leasehold.support.Ledger;
import java.time.Duration;
import java.util.Map;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicReference;
import javax.sql.DataSource;
import org.aopalliance.intercept.MethodInterceptor;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.aop.Advisor;
import org.springframework.aop.support.DefaultPointcutAdvisor;
import org.springframework.aop.support.annotation.AnnotationMatchingPointcut;
import org.springframework.beans.factory.config.BeanDefinition;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.transaction.annotation.Transactional;

/** The row decides whether an {@link Idempotent} method with {@code db} is done. */
class DatabaseRowTest extends WithLedger {
    @Transactional(rollbackFor = Exception.class)
    static class Bank {
        @Idempotent(value = "'pay'", db = true)
        @Locked(value = "'account'", waitFor = "0s")
        public String pay(Callable<String> work) throws Exception {
            return work.call();
        }
    }

    @Transactional(rollbackFor = Exception.class)
    static class Archive {
        @Idempotent(value = "'pay'", db = true, remember = "${remember:}", note = "${note:a payment}")
        public String pay(Callable<String> work) throws Exception {
            return work.call();
        }
    }

    static class ArchiveWithoutDb {
        @Idempotent(value = "'pay'", remember = "forever")
        public void pay() {
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"", "Forever"})
    void aCallHasANoteAndIsRememberedForEver(String remember) throws Exception {
        ApplicationContextRunner node = application(Jdbc.class, Archive.class);
        run("postgres", node.withPropertyValues("remember=" + remember), () -> inTransaction(true, () -> {
            Archive archive = context.getBean(Archive.class);
            assertThat(archive.pay(this::book)).isEqualTo(archive.pay(this::book));
            assertThat(other.inspect("pay").holders().get(0).note()).contains("a payment");
            assertThat(new JdbcTemplate(pool).queryForObject("SELECT expires_ms FROM leasehold_done", Long.class))
                    .isGreaterThan(System.currentTimeMillis() + Duration.ofDays(40 * 365).toMillis());
        }));
    }

    @Test
    void foreverWithoutDbFailsTheStart() {
        assertThat(failureOf(application(ArchiveWithoutDb.class))).contains("remember = \"forever\" needs db = true");
    }

    @ParameterizedTest
    @CsvSource({"sqlite,false", "postgres,false", "postgres,true", "mysql,true", "mariadb,false"})
    void aCallIsBookedAgainAfterARestoreAndARepeatNeedsNoLock(String kind, boolean usesJpa) throws Exception {
        run(kind, application(usesJpa ? Jpa.class : Jdbc.class, Bank.class)
                .withBean(PersistenceManagedTypes.class, () -> PersistenceManagedTypes.of()), () -> {
                    Bank bank = context.getBean(Bank.class);
                    bank.pay(this::book);
                    ledger.reset();
                    inTransaction(true, () -> bank.pay(this::book));
                    assertThat(ledger.effects()).isEqualTo(1);
                    ledger.reset();
                    String receipt = bank.pay(this::book);
                    try (Lease busy = other.lock("account").acquire()) {
                        assertThat(bank.pay(busy::name)).isEqualTo(receipt);
                    }
                    assertThat(ledger.effects()).isEqualTo(1);
                });
    }

    @Test
    void aTenantThatTheApplicationsAdviceChoosesBooksItsOwn() throws Exception {
        AtomicReference<String> tenant = new AtomicReference<>();
        AtomicReference<String> chosen = new AtomicReference<>();
        MethodInterceptor tenancy = invocation -> {
            chosen.set(tenant.get());
            try {
                return invocation.proceed();
            } finally {
                chosen.set(null);
            }
        };
        DefaultPointcutAdvisor advisor =
                new DefaultPointcutAdvisor(new AnnotationMatchingPointcut(null, Idempotent.class, true), tenancy);
        advisor.setOrder(Integer.MAX_VALUE - 1);
        try (Ledger first = new Ledger("postgres"); Ledger second = new Ledger("postgres")) {
            AbstractRoutingDataSource routing = new AbstractRoutingDataSource() {
                @Override
                protected Object determineCurrentLookupKey() {
                    return chosen.get();
                }
            };
            routing.setDefaultTargetDataSource(first.source());
            routing.setTargetDataSources(Map.of("second", second.source()));
            pool = routing;
            application(Jdbc.class, Bank.class).withBean(DataSource.class, () -> routing)
                    .withBean(Advisor.class, () -> advisor, bean -> bean.setRole(BeanDefinition.ROLE_INFRASTRUCTURE))
                    .run(started -> {
                        Bank bank = started.getBean(Bank.class);
                        String receipt = bank.pay(this::book);
                        tenant.set("second");
                        assertThat(bank.pay(this::book)).isNotEqualTo(receipt).isEqualTo(bank.pay(this::book));
                        tenant.set(null);
                        assertThat(bank.pay(this::book)).isEqualTo(receipt);
                    });
            assertThat(first.effects()).isEqualTo(1);
            assertThat(second.effects()).isEqualTo(1);
        }
    }
}
