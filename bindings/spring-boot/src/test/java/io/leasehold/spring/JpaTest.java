package io.leasehold.spring;

import static org.assertj.core.api.Assertions.assertThat;
import static org.assertj.core.api.Assertions.assertThatThrownBy;

import com.fasterxml.jackson.annotation.JsonIgnore;
import com.zaxxer.hikari.HikariDataSource;
import io.leasehold.Lease;
import io.leasehold.ResultUnavailableException;
import io.leasehold.support.Await;
import io.leasehold.support.Warnings;
import jakarta.persistence.Column;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.Id;
import jakarta.persistence.PersistenceContext;
import jakarta.persistence.Version;
import java.util.concurrent.Future;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.boot.test.system.CapturedOutput;
import org.springframework.dao.DataAccessException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronizationManager;

/** The annotations with Hibernate, which writes at the commit and keeps what it has read. */
class JpaTest extends WithLedger {
    private Cards cards;

    @Entity(name = "card")
    public static class Card {
        @Id
        public long id;
        @JsonIgnore
        @Column(nullable = false, length = 4)
        public String pin;
    }

    @Entity(name = "account")
    public static class Account {
        @Id
        public long id;
        public long cents;
        @Version
        public long version;
    }

    @Transactional
    static class Cards {
        @PersistenceContext
        EntityManager entities;

        @Idempotent(value = "'issue:' + #id", db = true)
        public Card issue(long id, String pin) {
            Card card = new Card();
            card.id = id;
            card.pin = pin;
            entities.persist(card);
            return card;
        }

        @Idempotent(value = "'deposit:' + #id", db = true)
        public Account deposit(long id) {
            Account account = entities.find(Account.class, id);
            account.cents += 10;
            return account;
        }
    }

    private void withCards(String kind, Check check) throws Exception {
        PersistenceManagedTypes entities = PersistenceManagedTypes.of(Card.class.getName(), Account.class.getName());
        run(kind, application(Jpa.class, Cards.class).withBean(PersistenceManagedTypes.class, () -> entities), () -> {
            cards = context.getBean(Cards.class);
            check.run();
        });
    }

    @ParameterizedTest
    @ValueSource(strings = {"postgres", "mysql"})
    void aCallIsDoneOnlyIfItsEntitiesAreCommitted(String kind, CapturedOutput output) throws Exception {
        Warnings warnings = new Warnings("issue:1");
        withCards(kind, () -> {
            JdbcTemplate jdbc = new JdbcTemplate(pool);
            assertThatThrownBy(() -> cards.issue(1, "too long")).isInstanceOf(DataAccessException.class);
            inTransaction(false, () -> cards.issue(1, "0000"));
            assertThat(cards.issue(1, "1234").pin).isEqualTo("1234");
            assertThatThrownBy(() -> cards.issue(1, "9999")).isInstanceOf(ResultUnavailableException.class);
            assertThat(jdbc.queryForList("SELECT pin FROM card", String.class)).containsExactly("1234");
            assertThatThrownBy(() -> other.idempotent("issue:1").run(lease -> "unmarked"))
                    .isInstanceOf(ResultUnavailableException.class);
            if (kind.equals("mysql")) {
                assertThat(jdbc.queryForObject("SELECT @@wait_timeout - @@global.wait_timeout", Long.class)).isZero();
            }
        });
        assertThat(warnings.contain("LH0521")).isTrue();
        assertThat(output).doesNotContain("LH0547");
    }

    @Test
    void aRepeatHasWhatTheFlushHasSet() throws Exception {
        withCards("postgres", () -> {
            ledger.execute("INSERT INTO account (id, cents, version) VALUES (1, 0, 0)");
            Account first = cards.deposit(1);
            assertThat(first.version).isEqualTo(1);
            assertThat(cards.deposit(1)).usingRecursiveComparison().isEqualTo(first);
        });
    }

    @Test
    void aRequestWithOpenInViewHoldsNoConnectionWhileItWaits() throws Exception {
        withCards("postgres", () -> {
            EntityManagerFactory factory = context.getBean(EntityManagerFactory.class);
            Future<Card> waiting;
            try (Lease busy = other.lock("issue:2").acquire()) {
                waiting = Await.inThread(() -> {
                    try (EntityManager request = factory.createEntityManager()) {
                        TransactionSynchronizationManager.bindResource(factory, new EntityManagerHolder(request));
                        return cards.issue(2, "1234");
                    }
                });
                awaitWaiters(busy.name(), 1);
                assertThat(((HikariDataSource) pool).getHikariPoolMXBean().getActiveConnections()).isZero();
            }
            assertThat(Await.result(waiting).id).isEqualTo(2);
        });
    }
}
