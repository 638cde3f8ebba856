package applications;

import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.Id;
import jakarta.persistence.Query;
import java.util.Map;
import java.util.concurrent.Callable;
import javax.sql.DataSource;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;

/** A Spring application with Hibernate. */
final class JpaCaller extends SpringCaller {
    private final EntityManager entities;

    @Entity(name = "bookings")
    static class Booking {
        @Id String receipt;
        String payment;
    }

    @Entity(name = "accounts")
    static class Account {
        @Id String name;
        int balance;
    }

    @Entity(name = "notes")
    static class Note {
        @Id String name;
    }

    static class Beans {
        @Bean
        LocalContainerEntityManagerFactoryBean entityManagerFactory(DataSource source) {
            LocalContainerEntityManagerFactoryBean factory = new LocalContainerEntityManagerFactoryBean();
            factory.setDataSource(source);
            factory.setManagedTypes(PersistenceManagedTypes.of(
                    Booking.class.getName(), Account.class.getName(), Note.class.getName()));
            factory.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
            // The statements for these entities are the same on every database.
            factory.setJpaPropertyMap(Map.of(
                    "hibernate.dialect", "org.hibernate.dialect.PostgreSQLDialect",
                    "hibernate.boot.allow_jdbc_metadata_access", "false"));
            return factory;
        }

        @Bean
        EntityManager entityManager(EntityManagerFactory factory) {
            return SharedEntityManagerCreator.createSharedEntityManager(factory);
        }

        @Bean
        JpaTransactionManager transactionManager(EntityManagerFactory factory) {
            return new JpaTransactionManager(factory);
        }
    }

    JpaCaller(ApplicationContext context) {
        super(context);
        entities = context.getBean("entityManager", EntityManager.class);
    }

    @Override
    void update(String sql, Object... parameters) {
        statement(sql, parameters).executeUpdate();
    }

    @Override
    int query(String sql, Object... parameters) {
        return ((Number) statement(sql, parameters).getSingleResult()).intValue();
    }

    @Override
    void book(String receipt, String payment, boolean flush) {
        Booking booking = new Booking();
        booking.receipt = receipt;
        booking.payment = payment;
        entities.persist(booking);
        if (flush) {
            entities.flush();
        }
    }

    @Override
    void debit(String account, boolean flush) throws InterruptedException {
        Account loaded = entities.find(Account.class, account);
        Thread.sleep(1);
        loaded.balance -= 1;
        if (flush) {
            entities.flush();
        }
    }

    /** Like a repository's {@code saveAndFlush}, it begins a transaction if there is none. */
    @Override
    void note(String name) throws Exception {
        Note note = new Note();
        note.name = name;
        services.transaction(() -> {
            entities.persist(note);
            entities.flush();
            return null;
        });
    }

    /** Spring has no nested transactions on Hibernate. */
    @Override
    String savepoint(Callable<String> body) throws Exception {
        update("SAVEPOINT own");
        try {
            String value = body.call();
            update("RELEASE SAVEPOINT own");
            return value;
        } catch (PlannedFailure planned) {
            update("ROLLBACK TO SAVEPOINT own");
            entities.clear();
            return null;
        }
    }

    private Query statement(String sql, Object... parameters) {
        Query query = entities.createNativeQuery(sql);
        for (int index = 0; index < parameters.length; index++) {
            query.setParameter(index + 1, parameters[index]);
        }
        return query;
    }
}
