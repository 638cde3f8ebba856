package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;

import io.leasehold.JobResult;
import io.leasehold.support.Await;
import io.leasehold.support.Ledger;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Future;
import javax.sql.DataSource;
import org.aspectj.lang.annotation.Aspect;
import org.aspectj.lang.annotation.Before;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.scheduling.annotation.Scheduled;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionTemplate;

/** Two tenants with their own tables share a lock store, and run a job of the same name with {@code db}. */
class TenantJobsTest extends WithLedger {
    static class Billing {
        @Autowired
        JdbcTemplate jdbc;

        @Scheduled(cron = "* * * * * *")
        @LockedJob(value = "bill", period = "365d", db = true)
        @Transactional
        public void bill() {
            jdbc.update("INSERT INTO effects VALUES (1)");
        }
    }

    @Aspect
    static class Tenancy {
        @Autowired
        JdbcTemplate jdbc;
        @Value("${schema}")
        String schema;

        @Before("execution(* bill())")
        public void choose() {
            jdbc.execute("SET LOCAL search_path = " + schema);
        }
    }

    private ApplicationContextRunner node(DataSource source, Class<?>... more) {
        return application(Jdbc.class, Billing.class, LockedJobTest.Scheduling.class).withUserConfiguration(more)
                .withBean(DataSource.class, () -> source).withBean(JdbcTemplate.class, () -> new JdbcTemplate(source));
    }

    private JobResult<Object> bill(Ledger tenant, Check meanwhile) throws Exception {
        return new LeaseholdTemplate(new JdbcTransactionManager(tenant.source()))
                .run(client.job("bill").key("may"), run -> {
                    meanwhile.run();
                    return new JdbcTemplate(tenant.source()).update("INSERT INTO effects VALUES (1)");
                });
    }

    @Test
    void theScheduleOfEachCommits() throws Exception {
        try (Ledger first = new Ledger("postgres"); Ledger second = new Ledger("mysql")) {
            node(first.source()).run(one -> node(second.source())
                    .run(two -> Await.until(() -> first.effects() > 0 && second.effects() > 0)));
            assertThat(List.of(first.effects(), second.effects())).containsOnly(1L);
        }
    }

    @Test
    void anAspectMayChooseTheTenant() throws Exception {
        try (Ledger first = new Ledger("postgres"); Ledger second = new Ledger("postgres")) {
            for (Ledger tenant : List.of(first, second)) {
                String schema = new JdbcTemplate(tenant.source()).queryForObject("SELECT current_schema", String.class);
                node(first.source(), Tenancy.class).withPropertyValues("schema=" + schema)
                        .run(started -> Await.until(() -> tenant.effects() > 0));
            }
            assertThat(List.of(first.effects(), second.effects())).containsOnly(1L);
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"postgres", "mysql", "sqlite"})
    void theTemplateRunsOnceForEachAlsoAtTheSameMoment(String kind) throws Exception {
        try (Ledger first = new Ledger("postgres"); Ledger second = new Ledger(kind)) {
            List<Future<JobResult<Object>>> later = new ArrayList<>();
            bill(first, () -> {
                later.add(Await.inThread(() -> bill(second, () -> { })));
                assertThat(Await.result(Await.inThread(() -> bill(first, () -> { }))))
                        .isInstanceOf(JobResult.Skipped.class);
            });
            assertThat(Await.result(later.get(0))).isInstanceOf(JobResult.Ran.class);
            for (Ledger tenant : List.of(first, second)) {
                assertThat(bill(tenant, () -> { })).isInstanceOf(JobResult.Skipped.class);
                assertThat(tenant.effects()).isOne();
            }
        }
    }

    @Test
    void aJobThatJoinsATransactionRunsAgainAfterARestore() throws Exception {
        try (Ledger tenant = new Ledger("postgres")) {
            transaction = new TransactionTemplate(new JdbcTransactionManager(tenant.source()));
            bill(tenant, () -> { });
            tenant.reset();
            for (int repeat = 0; repeat < 2; repeat++) {
                inTransaction(true, () -> bill(tenant, () -> { }));
            }
            assertThat(tenant.effects()).isOne();
        }
    }
}
