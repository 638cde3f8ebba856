package applications;

import jakarta.persistence.CascadeType;
import jakarta.persistence.Entity;
import jakarta.persistence.FetchType;
import jakarta.persistence.Id;
import jakarta.persistence.JoinColumn;
import jakarta.persistence.ManyToOne;
import jakarta.persistence.OneToMany;
import jakarta.persistence.OrderBy;
import jakarta.persistence.Table;
import jakarta.persistence.Version;
import java.util.List;
import java.util.stream.Stream;
import org.hibernate.annotations.Filter;
import org.hibernate.annotations.FilterDef;

/** The entities of the JPA application. An account may be a proxy, so its callers use methods. */
final class Entities {
    @Entity(name = "bookings")
    static class Booking {
        @Id String receipt;
        String payment;
    }

    @Entity(name = "notes")
    static class Note {
        @Id String name;
    }

    @Entity(name = "accounts")
    @FilterDef(name = "unpaid")
    static class Account {
        @Id private String name;
        private int balance;
        /** This is an ordinary column here. */
        private int version;
        @OneToMany(mappedBy = "account", cascade = CascadeType.ALL)
        @OrderBy("name")
        @Filter(name = "unpaid", condition = "paid = 0")
        private List<Invoice> invoices;

        public void debit() {
            balance -= 1;
        }

        public void changeOtherColumn() {
            version = 7;
        }

        public List<Invoice> invoices() {
            return invoices;
        }
    }

    @Entity(name = "versioned")
    @Table(name = "accounts")
    static class VersionedAccount {
        @Id private String name;
        private int balance;
        @Version private int version;

        public int balance() {
            return balance;
        }

        public void setBalance(int sum) {
            balance = sum;
        }

        public void debit() {
            balance -= 1;
        }
    }

    @Entity(name = "invoices")
    static class Invoice {
        @Id String name;
        @ManyToOne(fetch = FetchType.LAZY)
        @JoinColumn(name = "account")
        Account account;
        int cents;
        int paid;
    }

    private Entities() {
    }

    static String[] classNames() {
        return Stream.of(Entities.class.getDeclaredClasses()).map(Class::getName).toArray(String[]::new);
    }
}
