package payments;

import io.leasehold.LeaseholdException;
import java.io.IOException;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.dao.ConcurrencyFailureException;
import org.springframework.http.HttpStatus;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.server.ResponseStatusException;

/** A web application that books payments with JPA. {@code payments.py} describes its protocol. */
@SpringBootApplication
@RestController
public class Application {
    private static final boolean USES_DB = Boolean.parseBoolean(System.getenv("USE_DB"));

    private final Ledger ledger;

    Application(Ledger ledger) {
        this.ledger = ledger;
    }

    public static void main(String[] args) {
        SpringApplication.run(Application.class, args);
    }

    @PostMapping("/pay")
    String pay(String payment, String pause) throws IOException, InterruptedException {
        return USES_DB ? ledger.book(payment, pause) : ledger.bookWithoutDb(payment, pause);
    }

    /** Books the payment in the request's own transaction, which then rolls back. */
    @PostMapping(path = "/pay", params = "rollback")
    @Transactional
    public void decline(String payment, String pause) throws IOException, InterruptedException {
        pay(payment, pause);
        throw new ResponseStatusException(HttpStatus.CONFLICT);
    }

    @ExceptionHandler({LeaseholdException.class, ConcurrencyFailureException.class})
    @ResponseStatus(HttpStatus.SERVICE_UNAVAILABLE)
    String tryLater(RuntimeException error) {
        return error.getMessage();
    }
}
