package applications;

import applications.Entities.Account;
import applications.Entities.Booking;
import applications.Entities.Invoice;
import applications.Entities.Note;
import applications.Entities.VersionedAccount;
import applications.Values.PlannedFailure;
import jakarta.persistence.EntityManager;
import jakarta.persistence.EntityManagerFactory;
import jakarta.persistence.LockModeType;
import jakarta.persistence.Query;
import java.util.List;
import java.util.Map;
import java.util.concurrent.Callable;
import javax.sql.DataSource;
import org.hibernate.Session;
import org.hibernate.dialect.PostgreSQLDialect;
import org.springframework.context.ApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.orm.jpa.EntityManagerHolder;
import org.springframework.orm.jpa.JpaTransactionManager;
import org.springframework.orm.jpa.LocalContainerEntityManagerFactoryBean;
import org.springframework.orm.jpa.SharedEntityManagerCreator;
import org.springframework.orm.jpa.persistenceunit.PersistenceManagedTypes;
import org.springframework.orm.jpa.vendor.HibernateJpaVendorAdapter;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import tools.jackson.databind.JsonNode;

/** A Spring application with Hibernate. */
final class JpaCaller extends SpringCaller {
    private final EntityManagerFactory factory;
    private final EntityManager entities;
    private int sum;

    /** Without arrays, the statements for these entities are the same on every database. */
    static class CommonDialect extends PostgreSQLDialect {
        @Override
        public boolean useArrayForMultiValuedParameters() {
            return false;
        }
    }

    static class Beans {
        @Bean
        LocalContainerEntityManagerFactoryBean entityManagerFactory(DataSource source) {
            LocalContainerEntityManagerFactoryBean factory = new LocalContainerEntityManagerFactoryBean();
            factory.setDataSource(source);
            factory.setManagedTypes(PersistenceManagedTypes.of(Entities.classNames()));
            factory.setJpaVendorAdapter(new HibernateJpaVendorAdapter());
            factory.setJpaPropertyMap(Map.of(
                    "hibernate.dialect", new CommonDialect(),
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

    JpaCaller(Request request, ApplicationContext context) {
        super(request, context);
        factory = context.getBean(EntityManagerFactory.class);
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
        switch (request.option("debit")) {
            case "by a query" -> byQuery("from accounts where name = ?1", account).debit();
            case "with a row lock" -> entities.find(Account.class, account, LockModeType.PESSIMISTIC_WRITE).debit();
            case "of a versioned entity" -> entities.find(VersionedAccount.class, account).debit();
            case "of an invoice" -> entities.find(Account.class, account).invoices().get(0).cents -= 1;
            default -> entities.find(Account.class, account).debit();
        }
        Thread.sleep(1);
        if (flush) {
            entities.flush();
        }
    }

    @Override
    void lookUp(String account) {
        Class<?> type = request.has("debit", "of a versioned entity") ? VersionedAccount.class : Account.class;
        switch (request.option("earlier read")) {
            case "reference" -> entities.getReference(type, account);
            case "other entity" -> entities.find(Invoice.class, account + "-2");
            case "collection" -> invoicesOf(account);
            case "filtered collection" -> {
                entities.unwrap(Session.class).enableFilter("unpaid");
                invoicesOf(account);
                entities.unwrap(Session.class).disableFilter("unpaid");
            }
            case "filtered join fetch" ->
                byQuery("from accounts a join fetch a.invoices i where a.name = ?1 and i.paid = 0", account);
            default -> entities.find(type, account);
        }
    }

    @Override
    void loadVersioned(String account) {
        sum = entities.find(VersionedAccount.class, account).balance() - 1;
    }

    @Override
    void storeVersioned(String account) {
        entities.find(VersionedAccount.class, account).setBalance(sum);
    }

    @Override
    void runOwnStep(JsonNode step, Callable<Object> body) throws Exception {
        String account = step.path("account").asString("");
        switch (step.get("do").asString()) {
            case "open_in_view" -> openInView(body);
            case "show_invoices" -> events.add("invoices " + invoicesOf(account));
            case "change_account" -> entities.find(Account.class, account).changeOtherColumn();
            case "change_invoice" -> entities.find(Invoice.class, account + "-1").paid = 2;
            case "remove_invoice" -> entities.remove(entities.find(Account.class, account).invoices().remove(2));
            case "persist_note" -> entities.persist(newNote(step.get("name").asString()));
            default -> super.runOwnStep(step, body);
        }
    }

    /** Like a repository's {@code saveAndFlush}, it begins a transaction if there is none. */
    @Override
    void note(String name) throws Exception {
        services.transaction(() -> {
            entities.persist(newNote(name));
            entities.flush();
            return null;
        });
    }

    /** Spring has no nested transactions on Hibernate. */
    @Override
    Object savepoint(Callable<Object> body) throws Exception {
        update("SAVEPOINT own");
        try {
            Object value = body.call();
            update("RELEASE SAVEPOINT own");
            return value;
        } catch (PlannedFailure planned) {
            update("ROLLBACK TO SAVEPOINT own");
            entities.clear();
            return null;
        }
    }

    /** Does what {@code OpenEntityManagerInViewInterceptor} does around a request. */
    private void openInView(Callable<Object> body) throws Exception {
        try (EntityManager opened = factory.createEntityManager()) {
            TransactionSynchronizationManager.bindResource(factory, new EntityManagerHolder(opened));
            try {
                body.call();
            } finally {
                TransactionSynchronizationManager.unbindResource(factory);
            }
        }
    }

    private static Note newNote(String name) {
        Note note = new Note();
        note.name = name;
        return note;
    }

    private List<Integer> invoicesOf(String account) {
        return entities.find(Account.class, account).invoices().stream().map(invoice -> invoice.cents).toList();
    }

    private Account byQuery(String query, String account) {
        return entities.createQuery(query, Account.class).setParameter(1, account).getSingleResult();
    }

    private Query statement(String sql, Object... parameters) {
        Query query = entities.createNativeQuery(sql);
        for (int index = 0; index < parameters.length; index++) {
            query.setParameter(index + 1, parameters[index]);
        }
        return query;
    }
}
