package payments;

import io.leasehold.spring.Idempotent;
import jakarta.persistence.EntityManager;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.UUID;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;

/** The idempotent methods. */
@Service
public class Ledger {
    private final EntityManager entities;

    Ledger(EntityManager entities) {
        this.entities = entities;
    }

    @Idempotent(value = "'payment:' + #payment", ttl = "${TTL}", db = true)
    @Transactional(rollbackFor = Exception.class)
    public String book(String payment, String pause) throws IOException, InterruptedException {
        return insert(payment, pause);
    }

    @Idempotent(value = "'payment:' + #payment", ttl = "${TTL}", verbatim = true, withoutDb = true)
    @Transactional
    public String bookWithoutDb(String payment, String pause) throws IOException, InterruptedException {
        return insert(payment, pause);
    }

    /** Leaves the flush to the commit, as most applications do. */
    private String insert(String payment, String pause) throws IOException, InterruptedException {
        String receipt = UUID.randomUUID().toString();
        entities.persist(new Booking(receipt, payment));
        if (pause != null) {
            Path file = Files.createFile(Path.of(pause));
            while (Files.exists(file)) {
                Thread.sleep(10);
            }
        }
        return receipt;
    }
}
