package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import io.leasehold.Fence;
import io.leasehold.Lease;
import io.leasehold.Leasehold;
import io.leasehold.ReentrantLeaseLock;
import io.leasehold.support.Await;
import io.leasehold.support.Child;
import jakarta.persistence.CascadeType;
import jakarta.persistence.ElementCollection;
import jakarta.persistence.Embeddable;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.Id;
import jakarta.persistence.LockModeType;
import jakarta.persistence.ManyToOne;
import jakarta.persistence.OneToMany;
import java.io.File;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.apache.ibatis.annotations.Select;
import org.apache.ibatis.annotations.Update;
import org.hibernate.SessionFactory;
import org.hibernate.annotations.DynamicUpdate;
import org.hibernate.annotations.OptimisticLockType;
import org.hibernate.annotations.OptimisticLocking;
import org.hibernate.engine.spi.SessionFactoryImplementor;
import org.hibernate.event.spi.EventType;
import org.hibernate.stat.Statistics;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.mybatis.spring.SqlSessionFactoryBean;
import org.mybatis.spring.SqlSessionTemplate;
import org.springframework.dao.OptimisticLockingFailureException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** Two callers, of which one has loaded its data before the other has committed. */
class OldDataTest extends WithLedger {
    private Teller teller;
    private EntityManager entities;
    private JdbcTemplate jdbc;

    @Embeddable
    public static class Limits {
        public long daily;
    }

    @Entity(name = "purse")
    public static class Purse {
        @Id
        public long id;
        public long cents;
        public String note;
        public Limits limits;
        @OneToMany(mappedBy = "purse", cascade = CascadeType.ALL)
        public List<Invoice> invoices = new ArrayList<>();
        @ElementCollection
        public Map<String, Long> points = new HashMap<>();
    }

    @Entity(name = "invoice")
    public static class Invoice {
        @Id
        public long id;
        public long cents;
        public boolean paid;
        @ManyToOne
        public Purse purse;
    }

    @Entity(name = "till")
    @DynamicUpdate
    @OptimisticLocking(type = OptimisticLockType.DIRTY)
    public static class Till {
        @Id
        public long id;
        public long cents;
    }

    interface Balances {
        @Select("SELECT n FROM effects")
        int read();

        @Update("UPDATE effects SET n = #{n}")
        void write(int n);
    }

    @Transactional
    static class Teller {
        @Locked(value = "'purse:' + #id", db = true)
        public void locked(long id, Runnable work) {
            work.run();
        }

        @Locked("'purse:' + #id")
        public void lockedWithoutDb(long id, Runnable work) {
            work.run();
        }

        @Transactional(propagation = Propagation.SUPPORTS)
        @Locked("'purse:' + #id")
        public void lockedWithoutTransaction(long id, Runnable work) {
            work.run();
        }

        @Idempotent(value = "'deposit:' + #id", db = true)
        public void once(long id, Runnable work) {
            work.run();
        }
    }

    private void withPurses(String kind, Check check) throws Exception {
        PersistenceManagedTypes types = PersistenceManagedTypes.of(
                Purse.class.getName(), Invoice.class.getName(), JpaTest.Account.class.getName(), Till.class.getName());
        run(kind, application(Jpa.class, Teller.class)
                .withBean(PersistenceManagedTypes.class, () -> types), () -> {
                    teller = context.getBean(Teller.class);
                    entities = SharedEntityManagerCreator
                            .createSharedEntityManager(context.getBean(EntityManagerFactory.class));
                    jdbc = new JdbcTemplate(ledger.source());
                    // All tests share one MySQL database, where Hibernate may fail to drop tables with foreign keys.
                    List.of("purse_points", "invoice", "purse").forEach(table -> jdbc.update("DELETE FROM " + table));
                    jdbc.update("INSERT INTO purse (id, cents, daily) VALUES (1, 0, 0), (2, 0, 0)");
                    jdbc.update("INSERT INTO invoice (id, cents, paid, purse_id) VALUES (1, 300, true, 1),"
                            + " (2, 5, false, 1)");
                    check.run();
                });
    }

    /** Runs code as open-in-view does. */
    private void inRequest(Check request) throws Exception {
        EntityManagerFactory factory = context.getBean(EntityManagerFactory.class);
        try (EntityManager own = factory.createEntityManager()) {
            TransactionSynchronizationManager.bindResource(factory, new EntityManagerHolder(own));
            request.run();
        } finally {
            TransactionSynchronizationManager.unbindResource(factory);
        }
    }

    private Purse purse() {
        return entities.find(Purse.class, 1L);
    }

    private void asAnotherCaller(Runnable work) throws Exception {
        Await.result(Await.inThread(() -> {
            teller.locked(1, work);
            return null;
        }));
    }

    private void deposit() {
        purse().cents += 10;
    }

    private long cents() {
        return jdbc.queryForObject("SELECT cents FROM purse WHERE id = 1", Long.class);
    }

    @ParameterizedTest
    @ValueSource(strings = {"postgres", "mysql"})
    void anEntityIsRefreshedAndKeepsTheCallersChanges(String kind) throws Exception {
        withPurses(kind, () -> inRequest(() -> {
            Purse early = purse();
            early.note = "seen";
            assertThat(early.invoices).hasSize(2);
            Invoice changed = entities.find(Invoice.class, 1L);
            changed.cents = 7;
            Invoice moved = entities.find(Invoice.class, 2L);
            asAnotherCaller(() -> {
                deposit();
                purse().limits.daily = 50;
                entities.find(Invoice.class, 2L).purse = entities.find(Purse.class, 2L);
            });
            teller.locked(1, this::deposit);
            assertThat(jdbc.queryForList("SELECT CONCAT(cents, note, daily) FROM purse WHERE id = 1", String.class))
                    .containsExactly("20seen50");
            assertThat(jdbc.queryForObject("SELECT cents FROM invoice WHERE id = 1", Long.class)).isEqualTo(7);
            assertThat(moved.purse).isSameAs(entities.find(Purse.class, 2L));
        }));
    }

    @Test
    void aLockInsideOtherWorkRefreshes() throws Exception {
        withPurses("postgres", () -> {
            teller.once(1, () -> {
                purse();
                CompletableFuture.runAsync(() -> teller.locked(1, this::deposit)).join();
                teller.locked(1, this::deposit);
                entities.flush();
            });
            teller.once(2, () -> {
                purse();
                CompletableFuture.runAsync(() -> teller.locked(1, this::deposit)).join();
                try {
                    context.getBean(Leasehold.class).lock("purse:1").in(pool)
                            .run((lease, joined) -> purse().cents += 10);
                } catch (SQLException | InterruptedException failure) {
                    throw new IllegalStateException(failure);
                }
            });
            assertThat(cents()).isEqualTo(40);
        });
    }

    @Test
    void aCollectionIsReloaded() throws Exception {
        withPurses("postgres", () -> inRequest(() -> {
            List<Invoice> invoices = purse().invoices;
            assertThat(invoices).hasSize(2);
            assertThat(purse().points).isEmpty();
            // What is known of a collection must last as long as the collection.
            System.gc();
            asAnotherCaller(() -> purse().points.merge("miles", 1L, Long::sum));
            jdbc.update("INSERT INTO invoice (id, cents, paid, purse_id) VALUES (3, 20, false, 1)");
            jdbc.update("DELETE FROM invoice WHERE id = 1");
            teller.locked(1, () -> {
                purse().points.merge("miles", 1L, Long::sum);
                purse().cents = invoices.stream().mapToLong(invoice -> invoice.cents).sum();
            });
            assertThat(cents()).isEqualTo(25);
            assertThat(jdbc.queryForList("SELECT points FROM purse_points", Long.class)).containsExactly(2L);
        }));
    }

    @Test
    void aFilteredCollectionKeepsItsElements() throws Exception {
        withPurses("postgres", () -> inRequest(() -> {
            Purse early = entities.createQuery("FROM purse p JOIN FETCH p.invoices i WHERE NOT i.paid", Purse.class)
                    .getSingleResult();
            teller.locked(2, () -> entities.find(Purse.class, 2L).cents++);
            assertThatThrownBy(() -> teller.locked(1, () -> early.invoices.forEach(it -> early.cents += it.cents)))
                    .hasMessageContainingAll("LH0546", "Purse.invoices");
            assertThat(early.invoices).hasSize(1);
            assertThat(cents()).isZero();
        }));
    }

    @Test
    void aVersionStillRefusesAStaleWrite() throws Exception {
        withPurses("postgres", () -> inRequest(() -> {
            jdbc.update("INSERT INTO account (id, cents, version) VALUES (1, 0, 0)");
            JpaTest.Account early = entities.find(JpaTest.Account.class, 1L);
            asAnotherCaller(() -> entities.find(JpaTest.Account.class, 1L).cents++);
            assertThatThrownBy(() -> teller.locked(1, () -> early.cents++))
                    .isInstanceOf(OptimisticLockingFailureException.class);
        }));
    }

    @Test
    void optimisticLockingWithoutAVersionStillRefusesAStaleWrite() throws Exception {
        withPurses("postgres", () -> inRequest(() -> {
            jdbc.update("INSERT INTO till (id, cents) VALUES (1, 0)");
            Till early = entities.find(Till.class, 1L);
            long sum = early.cents + 15;
            asAnotherCaller(() -> entities.find(Till.class, 1L).cents += 10);
            assertThatThrownBy(() -> teller.locked(1, () -> early.cents = sum))
                    .isInstanceOf(OptimisticLockingFailureException.class);
        }));
    }

    @Test
    void anOldEntityIsNotCommittedByACallerThatCatchesTheRefusalOrByAnInnerTransaction() throws Exception {
        withPurses("postgres", () -> inRequest(() -> {
            assertThatThrownBy(() -> inTransaction(true, () -> {
                purse();
                asAnotherCaller(this::deposit);
                assertThatThrownBy(() -> teller.lockedWithoutTransaction(1, this::deposit))
                        .hasMessageContaining("LH0547");
            })).isInstanceOf(RuntimeException.class);
            purse();
            asAnotherCaller(this::deposit);
            assertThatThrownBy(() -> teller.lockedWithoutTransaction(1, () -> inTransaction(true, this::deposit)))
                    .hasMessageContaining("LH0547");
            assertThat(cents()).isEqualTo(20);
        }));
    }

    @Test
    void anApplicationWithoutALockWithDbGetsNoListener() throws Exception {
        PersistenceManagedTypes types = PersistenceManagedTypes.of(Till.class.getName());
        run("postgres", application(Jpa.class, DeclarationTest.Plain.class)
                .withBean(PersistenceManagedTypes.class, () -> types), () -> {
                    List<Object> listeners = new ArrayList<>();
                    context.getBean(EntityManagerFactory.class).unwrap(SessionFactoryImplementor.class)
                            .getEventEngine().getListenerRegistry().getEventListenerGroup(EventType.INIT_COLLECTION)
                            .fireEventOnEachListener(listeners, (listener, all) -> all.add(listener));
                    assertThat(listeners).isNotEmpty().noneMatch(WholeCollections.class::isInstance);
                });
    }

    @Test
    void aChangeFromBeforeTheLockMustNotOverwriteAnother() throws Exception {
        withPurses("postgres", () -> inRequest(() -> {
            purse().cents += 5;
            asAnotherCaller(this::deposit);
            assertThatThrownBy(() -> teller.locked(1, () -> { })).hasMessageContainingAll("LH0547", "cents");
            assertThat(cents()).isEqualTo(10);
        }));
    }

    @Test
    void aLockWithoutDbReportsOnlyAWriteOfAnOldEntity() throws Exception {
        withPurses("postgres", () -> inRequest(() -> {
            entities.find(Purse.class, 2L);
            teller.lockedWithoutDb(1, this::deposit);
            asAnotherCaller(this::deposit);
            teller.lockedWithoutDb(1, this::purse);
            assertThatThrownBy(() -> teller.lockedWithoutDb(1, this::deposit)).hasMessageContaining("LH0547");
            assertThat(cents()).isEqualTo(20);
        }));
    }

    @Test
    void aRowLockOnAnOldEntityIsReportedUnlessItRefreshes() throws Exception {
        withPurses("postgres", () -> inRequest(() -> {
            purse();
            teller.once(1, () -> purse().note = "no lock, so no promise");
            asAnotherCaller(this::deposit);
            assertThatThrownBy(() -> teller.once(2,
                    () -> entities.find(Purse.class, 1L, LockModeType.PESSIMISTIC_WRITE).cents += 10))
                    .hasMessageContaining("LH0547");

            purse();
            asAnotherCaller(this::deposit);
            teller.once(2, () -> {
                entities.refresh(purse(), LockModeType.PESSIMISTIC_WRITE);
                deposit();
            });
            assertThat(cents()).isEqualTo(30);
        }));
    }

    @Test
    void aCallMayWriteWhatItsCallerHasLoadedUnderALock() throws Exception {
        withPurses("postgres", () -> {
            teller.locked(1, () -> {
                purse();
                teller.once(1, () -> {
                    deposit();
                    entities.flush();
                });
            });
            assertThat(cents()).isEqualTo(10);
        });
    }

    @Test
    void aLockThatTheTransactionKeepsIsNotNew() throws Exception {
        withPurses("postgres", () -> {
            inTransaction(true, () -> {
                teller.locked(1, this::deposit);
                teller.lockedWithoutDb(1, this::deposit);
                ReentrantLeaseLock again = context.getBean(Leasehold.class).lock("purse:1").reentrant();
                assertThat(again.tryLock()).isTrue();
                again.unlock();
                assertThat(other.lock("purse:1").tryAcquire()).isEmpty();
            });
            assertThat(cents()).isEqualTo(20);
        });
    }

    @Test
    void aFenceReportsAWriteOfAnOldEntity() throws Exception {
        withPurses("postgres", () -> {
            try (Lease lease = context.getBean(Leasehold.class).lock("purse:1").acquire()) {
                inTransaction(true, () -> {
                    entities.find(Purse.class, 2L);
                    Fence.fence(DataSourceUtils.getConnection(pool), lease);
                    deposit();
                });
                assertThatThrownBy(() -> inTransaction(true, () -> {
                    purse();
                    Fence.fence(DataSourceUtils.getConnection(pool), lease);
                    deposit();
                })).hasMessageContaining("LH0547");
            }
            assertThat(cents()).isEqualTo(10);
        });
    }

    @Test
    void aBatchReadsOnlyTheRowOfEachLockAgain() throws Exception {
        withPurses("postgres", () -> inRequest(() -> {
            jdbc.update("INSERT INTO purse (id, cents, daily) SELECT n, 0, 0 FROM generate_series(100, 299) n");
            List<Purse> all = entities.createQuery("FROM purse WHERE id >= 100", Purse.class).getResultList();
            jdbc.update("UPDATE purse SET cents = 1");
            Statistics statistics =
                    context.getBean(EntityManagerFactory.class).unwrap(SessionFactory.class).getStatistics();
            statistics.setStatisticsEnabled(true);
            all.subList(0, 10).forEach(each -> teller.locked(each.id, () -> each.cents++));
            assertThat(statistics.getEntityLoadCount()).isEqualTo(10);
            assertThat(jdbc.queryForObject("SELECT count(*) FROM purse WHERE cents = 2", Long.class)).isEqualTo(10);
            assertThatThrownBy(() -> teller.locked(1, () -> all.get(20).cents++)).hasMessageContaining("LH0547");
        }));
    }

    @Test
    void workWithDbNeedsNoHibernate() throws Exception {
        String classPath = Stream.of(System.getProperty("java.class.path").split(File.pathSeparator))
                .filter(jar -> !jar.matches(".*(hibernate|persistence|spring-orm|spring-data-jpa).*"))
                .collect(Collectors.joining(File.pathSeparator));
        List<String> command = Child.java(List.of("-cp", classPath, WithoutHibernate.class.getName()));
        try (Child child = new Child(directory, Map.of(), command)) {
            assertThat(child.succeed()).contains("fenced and paid");
        }
    }

    @Test
    void myBatisReadsAgainUnderALock() throws Exception {
        run("postgres", application(Jdbc.class, Teller.class), () -> {
            teller = context.getBean(Teller.class);
            SqlSessionFactoryBean factory = new SqlSessionFactoryBean();
            factory.setDataSource(pool);
            factory.getObject().getConfiguration().addMapper(Balances.class);
            Balances balances = new SqlSessionTemplate(factory.getObject()).getMapper(Balances.class);
            Runnable deposit = () -> balances.write(balances.read() + 10);
            ledger.execute("INSERT INTO effects VALUES (0)");
            inTransaction(true, () -> {
                balances.read();
                asAnotherCaller(deposit);
                teller.locked(1, deposit);
            });
            assertThat(balances.read()).isEqualTo(20);
        });
    }
}
