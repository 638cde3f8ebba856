package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.alibaba.druid.pool.DruidDataSource;
import io.leasehold.DoneTable;
import io.leasehold.Leasehold;
import io.leasehold.support.Database;
import io.leasehold.support.Environment;
import io.leasehold.support.Ledger;
import java.io.IOException;
import java.net.URI;
import java.util.UUID;
import javax.sql.DataSource;
import org.flywaydb.core.Flyway;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.test.util.ReflectionTestUtils;

/** The tools that applications put around their database. */
class SetUpTest extends WithLedger {
    private String health() {
        return String.valueOf(
                ReflectionTestUtils.<Object>invokeMethod(context.getBean("leaseholdHealthIndicator"), "health"));
    }

    /** On PostgreSQL, the schema of any other test would count as a tenant's. */
    @ParameterizedTest
    @ValueSource(strings = {"mysql", "sqlite"})
    void theHealthCheckShowsAMissingTable(String kind) throws Exception {
        run(kind, application(Jdbc.class, NestedWorkTest.Bank.class), () -> {
            ledger.execute("DROP TABLE leasehold_done");
            assertThat(health()).startsWith("DOWN").contains("leasehold_done");
            ledger.reset();
            assertThat(health()).startsWith("UP");
        });
    }

    @Test
    void theHealthCheckAcceptsTablesThatAreNotNeededOrBelongToTenants() throws Exception {
        run("postgres", application(Jdbc.class), () -> {
            ledger.execute("DROP TABLE leasehold_done");
            assertThat(health()).startsWith("UP");
        });
        try (Ledger tenant = new Ledger("postgres")) {
            run("postgres", application(Jdbc.class, NestedWorkTest.Bank.class), () -> {
                ledger.execute("DROP TABLE leasehold_done");
                assertThat(health()).as("with the tables of %s", tenant).startsWith("UP");
            });
        }
    }

    @Test
    void theStoreMakesItsTablesAgainAfterFlywayHasCleaned() {
        URI store = URI.create(Environment.url("postgres"));
        String schema = "flyway_" + UUID.randomUUID().toString().replace("-", "");
        StoreTest.withDataSource(store).withPropertyValues("spring.datasource.hikari.schema=" + schema).run(started -> {
            DataSource source = started.getBean(DataSource.class);
            new JdbcTemplate(source).execute("CREATE SCHEMA " + schema);
            Leasehold own = started.getBean(Leasehold.class);
            assertThat(own.idempotent("a").run(lease -> "first")).isEqualTo("first");
            Flyway.configure().dataSource(source).schemas(schema).cleanDisabled(false).load().clean();
            assertThat(own.idempotent("a").run(lease -> "second")).isEqualTo("second");
        });
    }

    @ParameterizedTest
    @ValueSource(strings = {"mysql", "mariadb"})
    void druidsWallLetsTheWorkThrough(String kind) throws Exception {
        Database server = Database.of(URI.create(Environment.namedUrl(kind)));
        try (Ledger tables = new Ledger(kind); DruidDataSource druid = new DruidDataSource()) {
            druid.setUrl(server.jdbcUrl());
            druid.setUsername(server.user());
            druid.setPassword(server.password());
            druid.setDbType("mysql");
            druid.setFilters("wall");
            pool = druid;
            application(Jdbc.class, NestedWorkTest.Bank.class).withBean(DataSource.class, () -> druid).run(started -> {
                NestedWorkTest.Bank bank = started.getBean(NestedWorkTest.Bank.class);
                Leasehold own = started.getBean(Leasehold.class);
                assertThat(bank.pay(1, () -> bank.fenced(this::book))).isEqualTo(bank.pay(1, this::book));
                own.job("job").period("1d").in(druid).run((run, outer) -> {
                    assertThatThrownBy(() -> own.lock("b").in(druid).run((lease, joined) -> {
                        throw new IOException(Ledger.book(joined));
                    })).isInstanceOf(IOException.class).hasNoSuppressedExceptions();
                    return own.lock("b").in(druid).run((lease, joined) -> Ledger.book(joined));
                });
                assertThat(tables.effects()).isEqualTo(2);
                assertThat(DoneTable.sweep(druid)).isZero();
                assertThat(own.idempotent("pay:1").in(druid).forget()).isTrue();
            });
        }
    }
}
