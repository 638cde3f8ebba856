package io.leasehold;

import static io.leasehold.support.Refusals.assertRefused;
import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.support.Await;
import io.leasehold.support.Ledger;
import io.leasehold.support.Warnings;
import io.leasehold.support.WithClients;
import java.io.IOException;
import java.sql.Connection;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Future;
import javax.sql.DataSource;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.MethodSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.SingleConnectionDataSource;
import org.springframework.jdbc.support.JdbcTransactionManager;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Work that ends its transaction, shares its connection, or reaches the database through Spring. */
class WorkConnectionTest extends WithClients {
    private static final String INSERT = "INSERT INTO effects VALUES (1)";

    @Test
    void theWorkCannotEndItsTransaction() throws Exception {
        try (Ledger ledger = new Ledger("sqlite")) {
            DatabaseCall call = client.idempotent("a").in(ledger.source());
            assertThatThrownBy(() -> call.run((lease, connection) -> {
                Ledger.book(connection);
                connection.close();
                assertThatThrownBy(connection.unwrap(Connection.class)::commit).hasMessageContaining("commit()");
                assertThatThrownBy(() -> connection.setAutoCommit(true)).hasMessageContaining("setAutoCommit()");
                assertThatThrownBy(connection::rollback).isInstanceOf(ConfigException.class);
                return Ledger.book(connection);
            })).isInstanceOf(ConfigException.class).hasMessageContaining("rollback()");
            assertThat(ledger.effects()).isZero();
        }
    }

    @ParameterizedTest
    @MethodSource("io.leasehold.support.Ledger#kinds")
    void aStatementCannotEndTheTransaction(String kind) throws Exception {
        try (Ledger ledger = new Ledger(kind)) {
            DatabaseCall call = client.idempotent("a").in(ledger.source());
            assertRefused("LH0062", () -> call.run((lease, connection) -> {
                try (Statement statement = connection.createStatement()) {
                    statement.executeUpdate(INSERT);
                    assertRefused("LH0062", () -> statement.execute("COMMIT"));
                    assertRefused("LH0062", () -> statement.addBatch("BEGIN"));
                    assertRefused("LH0062", () -> connection.prepareStatement("commit"));
                    assertRefused("LH0062", statement.getConnection()::commit);
                    assertRefused("LH0062", () -> statement.execute("ROLLBACK"));
                }
                return "paid";
            }));
            assertThat(ledger.effects()).isZero();
        }
    }

    @Test
    void aCommitAfterTheBodyOfAFunctionIsRefused() throws Exception {
        String function = "CREATE FUNCTION one() RETURNS int AS $$ BEGIN RETURN 1; END $$ LANGUAGE plpgsql";
        try (Ledger ledger = new Ledger("postgres")) {
            DatabaseCall call = client.idempotent("a").in(ledger.source());
            assertRefused("LH0062", () -> call.run((lease, connection) -> {
                Ledger.book(connection);
                Connections.execute(connection, function + "; COMMIT");
                return "paid";
            }));
            call.run((lease, connection) -> {
                Connections.execute(connection, function);
                return Ledger.book(connection);
            });
            assertThat(ledger.effects()).isEqualTo(1);
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"mysql", "mariadb"})
    void aStatementAtWhichMysqlCommitsIsRefused(String kind) throws Exception {
        try (Ledger ledger = new Ledger(kind)) {
            DatabaseCall call = client.idempotent("a").in(ledger.source());
            for (String sql : List.of("TRUNCATE leasehold_fence", "DROP TABLE effects", "LOCK TABLES effects WRITE")) {
                assertRefused("LH0568", () -> call.run((lease, connection) -> {
                    Ledger.book(connection);
                    new JdbcTemplate(ledger.source()).execute(sql);
                    return "paid";
                }));
            }
            assertThat(ledger.effects()).isZero();
        }
    }

    @ParameterizedTest
    @MethodSource("io.leasehold.support.Ledger#kinds")
    void anEndOfTheTransactionThatCannotBeRefusedIsReported(String kind) throws Exception {
        Warnings warnings = new Warnings("split-" + kind);
        try (Ledger ledger = new Ledger(kind)) {
            DatabaseCall call = client.idempotent("split-" + kind).in(ledger.source());
            assertThatThrownBy(() -> call.run((lease, connection) -> {
                try (Statement statement = connection.createStatement()) {
                    statement.executeUpdate(INSERT);
                    connection.getMetaData().getConnection().rollback();
                }
                return "paid";
            })).hasMessageContaining("ended in the middle");
            assertThatThrownBy(() -> call.run((lease, connection) -> {
                try (Statement statement = connection.createStatement()) {
                    statement.executeUpdate(INSERT);
                    connection.getMetaData().getConnection().commit();
                }
                throw new IOException("declined");
            })).isInstanceOf(IOException.class);
            assertThat(warnings.contain("commit")).isTrue();
        }
    }

    @ParameterizedTest
    @MethodSource("io.leasehold.support.Ledger#kinds")
    void aSecondUserOfAConnectionIsRefusedAndTheFirstIsUnharmed(String kind) throws Exception {
        try (Ledger ledger = new Ledger(kind); Connection only = ledger.source().getConnection()) {
            DataSource shared = new SingleConnectionDataSource(only, false);
            client.idempotent("first").in(shared).run((lease, connection) -> {
                DatabaseCall second = client.idempotent("second").in(shared);
                Future<String> refused = Await.inThread(() -> second.run((held, own) -> Ledger.book(own)));
                assertThatThrownBy(() -> Await.result(refused))
                        .hasMessageContainingAll("LH0062", "other work is using");
                return Ledger.book(connection);
            });
            assertThat(ledger.effects()).isEqualTo(1);
        }
    }

    @ParameterizedTest
    @MethodSource("io.leasehold.support.Ledger#kinds")
    void aJdbcTemplateWritesInTheWorksTransaction(String kind) throws Exception {
        try (Ledger ledger = new Ledger(kind)) {
            JdbcTemplate jdbc = new JdbcTemplate(ledger.source());
            DatabaseCall call = client.idempotent("a").in(ledger.source());
            assertThatThrownBy(() -> call.run((lease, connection) -> {
                jdbc.update(INSERT);
                throw new IOException("declined");
            })).isInstanceOf(IOException.class);
            assertThat(ledger.effects()).isZero();
            call.run((lease, connection) -> "rows: " + jdbc.update(INSERT));
            jdbc.update(INSERT);
            assertThat(ledger.effects()).isEqualTo(2);
        }
    }

    @Test
    void springsTransactionsAndNestedCallsStaySeparateAndItsCallbacksFollowTheCommit() throws Exception {
        try (Ledger ledger = new Ledger("postgres")) {
            DataSource pool = ledger.source();
            JdbcTemplate jdbc = new JdbcTemplate(pool);
            List<Long> seen = new ArrayList<>();
            client.idempotent("outer").in(pool).run((lease, connection) -> {
                jdbc.update(INSERT);
                new TransactionTemplate(new JdbcTransactionManager(pool)).execute(status -> jdbc.update(INSERT));
                client.idempotent("inner").in(pool).run((held, own) -> "rows: " + jdbc.update(INSERT));
                jdbc.update(INSERT);
                seen.add(ledger.effects());
                TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                    @Override
                    public void afterCommit() {
                        seen.add(jdbc.queryForObject("SELECT count(*) FROM effects", Long.class));
                    }
                });
                return null;
            });
            assertThat(seen).containsExactly(2L, 4L);
            assertThat(TransactionSynchronizationManager.getResourceMap()).isEmpty();
            assertThat(TransactionSynchronizationManager.isSynchronizationActive()).isFalse();
        }
    }

    @Test
    void aTransactionOfSpringWithoutSynchronizationIsRefused() throws Exception {
        try (Ledger ledger = new Ledger("postgres")) {
            DataSource pool = ledger.source();
            JdbcTransactionManager manager = new JdbcTransactionManager(pool);
            manager.setTransactionSynchronization(JdbcTransactionManager.SYNCHRONIZATION_NEVER);
            DatabaseCall call = client.idempotent("a").in(pool);
            new TransactionTemplate(manager).executeWithoutResult(status ->
                    assertRefused("LH0564", () -> call.run((lease, connection) -> Ledger.book(connection))));
            assertThat(ledger.effects()).isZero();
        }
    }
}
