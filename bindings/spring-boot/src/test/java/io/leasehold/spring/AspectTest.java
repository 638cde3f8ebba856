package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.ConfigException;
import io.leasehold.support.Ledger;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.Id;
import java.io.IOException;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Map;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.atomic.AtomicInteger;
import javax.sql.DataSource;
import org.aspectj.lang.ProceedingJoinPoint;
import org.aspectj.lang.annotation.Around;
import org.aspectj.lang.annotation.Aspect;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.test.context.runner.ApplicationContextRunner;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.jdbc.datasource.LazyConnectionDataSourceProxy;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.transaction.annotation.Transactional;

/** Work with {@code db} inside an aspect without an order, which may choose the tenant. */
class AspectTest extends WithLedger {
    private Bank bank;
    private Advice advice;
    private String tenant;

    @Transactional(rollbackFor = Exception.class)
    static class Bank {
        /** A circular reference gets its proxy early. */
        @Autowired
        Bank self;

        @Idempotent(value = "'pay:' + #id", db = true)
        @Locked(value = "'account'", db = true)
        public String pay(int id, Callable<String> work) throws Exception {
            return work.call();
        }

        @Idempotent(value = "'pay-as:' + #key", db = true)
        public String payAs(String key, Callable<String> work) throws Exception {
            return work.call();
        }
    }

    @Entity(name = "fee")
    public static class Fee {
        @Id
        public UUID id = UUID.randomUUID();
    }

    @FunctionalInterface
    interface Wrapper {
        Object around(ProceedingJoinPoint call) throws Throwable;
    }

    @Aspect
    static class Advice {
        Wrapper wrapper = ProceedingJoinPoint::proceed;

        @Around("execution(* pay*(..))")
        public Object around(ProceedingJoinPoint call) throws Throwable {
            return wrapper.around(call);
        }
    }

    private void withBank(String kind, Check check) throws Exception {
        withBank(kind, false, check);
    }

    private void withBank(String kind, boolean isStrict, Check check) throws Exception {
        ApplicationContextRunner application = application(Jdbc.class, Bank.class, Advice.class)
                .withAllowCircularReferences(true).withPropertyValues("leasehold.strict=" + isStrict);
        run(kind, application, () -> {
            bank = context.getBean(Bank.class);
            advice = context.getBean(Advice.class);
            check.run();
        });
    }

    /** Runs an application whose lazy connections go to the tenant "a", unless {@link #tenant} is "b". */
    private void withRouting(Ledger first, Ledger second, boolean isStrict, Check check) {
        AbstractRoutingDataSource router = new AbstractRoutingDataSource() {
            @Override
            protected Object determineCurrentLookupKey() {
                return tenant;
            }
        };
        router.setDefaultTargetDataSource(first.source());
        router.setTargetDataSources(Map.of("a", first.source(), "b", second.source()));
        router.afterPropertiesSet();
        pool = new LazyConnectionDataSourceProxy(router);
        application(Jdbc.class, Bank.class, Advice.class).withAllowCircularReferences(true)
                .withPropertyValues("leasehold.strict=" + isStrict).withBean(DataSource.class, () -> pool)
                .run(started -> {
                    bank = started.getBean(Bank.class);
                    advice = started.getBean(Advice.class);
                    check.run();
                });
    }

    private <T> T as(String chosen, Callable<T> work) throws Exception {
        tenant = chosen;
        try {
            return work.call();
        } finally {
            tenant = null;
        }
    }

    @Test
    void anAspectChoosesTheDatabase() throws Exception {
        try (Ledger first = new Ledger("postgres"); Ledger second = new Ledger("postgres")) {
            withRouting(first, second, true, () -> {
                String ofFirst = bank.pay(1, this::book);
                advice.wrapper = call -> {
                    tenant = "b";
                    try {
                        return call.proceed();
                    } finally {
                        tenant = null;
                    }
                };
                assertThat(bank.pay(1, this::book)).isNotEqualTo(ofFirst).isEqualTo(bank.pay(1, this::book));
            });
            assertThat(first.effects()).isEqualTo(1);
            assertThat(second.effects()).isEqualTo(1);
        }
    }

    @ParameterizedTest
    @ValueSource(booleans = {false, true})
    void anAspectChoosesTheSchema(boolean putsItBack) throws Exception {
        try (Ledger second = new Ledger("postgres"); Connection ofSecond = second.source().getConnection()) {
            withBank("postgres", () -> {
                String ofFirst = bank.pay(1, this::book);
                advice.wrapper = call -> {
                    Connection connection = DataSourceUtils.getConnection(pool);
                    String before = connection.getSchema();
                    connection.setSchema(ofSecond.getSchema());
                    try {
                        return call.proceed();
                    } finally {
                        if (putsItBack) {
                            connection.setSchema(before);
                        }
                    }
                };
                assertThat(bank.pay(1, this::book)).isNotEqualTo(ofFirst).isEqualTo(bank.pay(1, this::book));
                assertThat(ledger.effects()).isEqualTo(1);
                assertThat(second.effects()).isEqualTo(1);
            });
        }
    }

    private Wrapper inSchema(String schema) {
        return call -> {
            Connection connection = DataSourceUtils.getConnection(pool);
            String before = connection.getSchema();
            connection.setSchema(schema);
            try {
                return call.proceed();
            } finally {
                connection.setSchema(before);
            }
        };
    }

    @Test
    void aSchemaWithoutTablesKeepsItsKeysInTheDefaultSchema() throws Exception {
        try (Ledger second = new Ledger("postgres"); Connection ofSecond = second.source().getConnection();
                Ledger withTables = new Ledger("postgres")) {
            second.execute("DROP TABLE leasehold_done, leasehold_fence");
            String schema = ofSecond.getSchema();
            withBank("postgres", true, () -> {
                String old = bank.payAs(schema + ":1", () -> "booked earlier");
                advice.wrapper = inSchema(schema);
                assertThat(bank.payAs(schema + ":1", this::book)).isEqualTo(old);
                assertThat(bank.payAs(schema + ":2", this::book)).isEqualTo(bank.payAs(schema + ":2", this::book));
                assertThat(second.effects()).isEqualTo(1);
                assertThat(ledger.effects() + withTables.effects()).isZero();
                assertThatThrownBy(() -> bank.payAs("3", this::book)).hasMessageContaining("LH0570");
            });
        }
    }

    @Test
    void aTenantNeverGetsTheResultOfAnotherFromASharedTable() throws Exception {
        try (Ledger first = new Ledger("postgres"); Ledger second = new Ledger("postgres")) {
            first.execute("DROP TABLE leasehold_done, leasehold_fence");
            second.execute("DROP TABLE leasehold_done, leasehold_fence");
            withBank("postgres", () -> {
                payInSchemaOf(first, schemaOf(first) + ":1");
                payInSchemaOf(second, schemaOf(second) + ":1");
                payInSchemaOf(first, "1");
                application(Jdbc.class, Bank.class).withAllowCircularReferences(true)
                        .withBean(DataSource.class, () -> pool, bean -> bean.setDestroyMethodName("")).run(node -> {
                            bank = node.getBean(Bank.class);
                            assertThatThrownBy(() -> payInSchemaOf(second, "1")).hasMessageContaining("LH0507");
                            payInSchemaOf(first, "1");
                        });
                assertThat(first.effects()).isEqualTo(2);
                assertThat(second.effects()).isEqualTo(1);
            });
        }
    }

    private void payInSchemaOf(Ledger owner, String key) {
        inTransaction(true, () -> {
            new JdbcTemplate(pool).execute("SET LOCAL search_path = " + schemaOf(owner) + ", " + schemaOf(ledger));
            bank.payAs(key, this::book);
        });
    }

    private static String schemaOf(Ledger owner) throws SQLException {
        try (Connection connection = owner.source().getConnection()) {
            return connection.getSchema();
        }
    }

    /** On PostgreSQL, the schema of any other test would count as a tenant's. */
    @ParameterizedTest
    @ValueSource(strings = {"mysql", "mariadb", "sqlite"})
    void withoutTenantsNoAspectRunsForARepeat(String kind) throws Exception {
        withBank(kind, () -> {
            String receipt = bank.pay(1, this::book);
            advice.wrapper = call -> {
                throw new IllegalStateException("the invoice is paid already");
            };
            assertThat(bank.pay(1, this::book)).isEqualTo(receipt);
            inTransaction(true, () -> assertThat(bank.pay(1, this::book)).isEqualTo(receipt));
            assertThat(ledger.effects()).isEqualTo(1);
        });
    }

    /** The tests' user has only one database with tables. */
    @Test
    void aDatabaseWithoutTablesKeepsItsKeysInTheDefaultOne() throws Exception {
        withBank("mysql", () -> {
            String old = bank.payAs("1", this::book);
            advice.wrapper = call -> {
                Connection connection = DataSourceUtils.getConnection(pool);
                String before = connection.getCatalog();
                connection.setCatalog("information_schema");
                try {
                    return call.proceed();
                } finally {
                    connection.setCatalog(before);
                }
            };
            assertThat(bank.payAs("1", () -> "again")).isEqualTo(old);
            bank.payAs("information_schema:2", () -> "paid");
            assertThat(bank.payAs("information_schema:2", () -> "again")).isEqualTo("paid");
            assertThatThrownBy(() -> bank.payAs("3", () -> "paid")).hasMessageContaining("LH0570");
        });
    }

    @Test
    void aCallWithAnAspectStartsNoSnapshot() throws Exception {
        withBank("mysql", () -> bank.payAs("1", () -> {
            ledger.execute("INSERT INTO effects VALUES (1)");
            assertThat(new JdbcTemplate(pool).queryForList("SELECT n FROM effects")).hasSize(1);
            return "paid";
        }));
    }

    @Test
    void aRepeatUndoesTheEntitiesOfAnAspectAndNeverThoseOfItsCaller() throws Exception {
        try (Ledger withTables = new Ledger("postgres")) {
            run("postgres", application(Jpa.class, Bank.class, Advice.class).withAllowCircularReferences(true)
                    .withBean(PersistenceManagedTypes.class, () -> PersistenceManagedTypes.of(Fee.class.getName())),
                    () -> {
                        bank = context.getBean(Bank.class);
                        advice = context.getBean(Advice.class);
                        EntityManager entities = SharedEntityManagerCreator
                                .createSharedEntityManager(context.getBean(EntityManagerFactory.class));
                        advice.wrapper = call -> {
                            entities.persist(new Fee());
                            return call.proceed();
                        };
                        String receipt = bank.pay(1, this::book);
                        assertThat(bank.pay(1, this::book)).isEqualTo(receipt);
                        assertThat(new JdbcTemplate(pool).queryForList("SELECT id FROM fee")).hasSize(1);

                        advice.wrapper = call -> {
                            entities.createQuery("FROM fee", Fee.class).getResultList();
                            return call.proceed();
                        };
                        inTransaction(true, () -> {
                            entities.persist(new Fee());
                            assertThat(bank.pay(1, this::book)).isEqualTo(receipt);
                        });
                        assertThat(new JdbcTemplate(pool).queryForList("SELECT id FROM fee")).hasSize(2);
                        assertThat(withTables.effects()).isZero();
                    });
        }
    }

    @Test
    void aDatabaseThatTheMethodChoosesIsRefused() throws Exception {
        try (Ledger first = new Ledger("postgres"); Ledger second = new Ledger("postgres")) {
            withRouting(first, second, false, () -> {
                assertThatThrownBy(() -> bank.pay(1, () -> as("b", this::book)))
                        .isInstanceOf(ConfigException.class).hasMessageContaining("LH0570");
                assertThat(first.effects() + second.effects()).isZero();

                // These go where they would without db.
                bank.pay(2, () -> as("a", this::book));
                bank.pay(3, () -> book() + as("b", this::book));
                assertThat(first.effects()).isEqualTo(3);
            });
        }
    }

    @Test
    void aSchemaThatTheMethodChoosesIsRefused() throws Exception {
        try (Ledger second = new Ledger("postgres"); Connection ofSecond = second.source().getConnection()) {
            withBank("postgres", () -> {
                assertThatThrownBy(() -> bank.pay(1, () -> {
                    DataSourceUtils.getConnection(pool).setSchema(ofSecond.getSchema());
                    return book();
                })).isInstanceOf(ConfigException.class).hasMessageContaining("changed its schema");
                assertThat(second.effects()).isZero();
            });
        }
    }

    @ParameterizedTest
    @ValueSource(strings = {"postgres", "mysql", "sqlite"})
    void anAspectTakesEffectOnceForEachKey(String kind) throws Exception {
        withBank(kind, () -> {
            AtomicInteger mails = new AtomicInteger();
            advice.wrapper = call -> {
                book();
                Object receipt = call.proceed();
                mails.incrementAndGet();
                return "signed " + receipt;
            };
            String receipt = bank.pay(1, this::book);
            assertThat(bank.pay(1, this::book)).isEqualTo(receipt).containsOnlyOnce("signed");
            inTransaction(true, () -> {
                book();
                assertThat(bank.pay(1, this::book)).isEqualTo(receipt);
                assertThat(bank.pay(2, this::book)).isEqualTo(bank.pay(2, this::book));
            });
            assertThat(mails).hasValue(2);
            assertThat(ledger.effects()).isEqualTo(5);
        });
    }

    @Test
    void anAspectDecidesWhetherTheWorkHasFailed() throws Exception {
        withBank("postgres", () -> {
            advice.wrapper = call -> {
                call.proceed();
                throw new IOException("declined");
            };
            assertThatThrownBy(() -> bank.pay(1, this::book)).isInstanceOf(IOException.class);
            assertThat(ledger.effects()).isZero();

            advice.wrapper = call -> {
                try {
                    return call.proceed();
                } catch (IOException once) {
                    return call.proceed();
                }
            };
            AtomicInteger tries = new AtomicInteger();
            bank.pay(1, () -> {
                if (tries.incrementAndGet() == 1) {
                    throw new IOException("try again");
                }
                return book();
            });
            assertThat(ledger.effects()).isEqualTo(1);

            advice.wrapper = call -> "answered " + new JdbcTemplate(pool).update("INSERT INTO effects VALUES (1)");
            assertThat(bank.pay(2, this::book)).isEqualTo("answered 1").isEqualTo(bank.pay(2, this::book));
            assertThat(ledger.effects()).isEqualTo(2);
        });
    }
}
