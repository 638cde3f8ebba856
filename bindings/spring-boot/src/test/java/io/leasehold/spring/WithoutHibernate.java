package io.leasehold.spring;

import io.leasehold.Leasehold;
import io.leasehold.support.Ledger;
import java.time.Duration;
import org.springframework.jdbc.support.JdbcTransactionManager;

/** A program for a class path that has JDBC and MyBatis, and lacks JPA. */
class WithoutHibernate {
    public static void main(String[] args) throws Exception {
        try (Ledger ledger = new Ledger("sqlite"); Leasehold client = Leasehold.connect("memory:")) {
            LeaseholdTemplate template = new LeaseholdTemplate(new JdbcTransactionManager(ledger.source()));
            System.out.println(template.run(client.idempotent("pay"),
                    call -> template.run(client.lock("a"), Duration.ZERO, lease -> "fenced") + " and paid"));
        }
    }
}
