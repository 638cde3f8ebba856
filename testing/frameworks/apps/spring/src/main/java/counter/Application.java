package counter;

import java.util.concurrent.Callable;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.http.HttpStatus;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.context.request.async.WebAsyncTask;

/** A web application that increments the counter. Spring interrupts a request that passes its limit. */
@SpringBootApplication
@RestController
public class Application {
    private final Work work;

    Application(Work work) {
        this.work = work;
    }

    public static void main(String[] args) {
        SpringApplication.run(Application.class, args);
    }

    @PostMapping("/increment")
    WebAsyncTask<String> increment(String request, double seconds, double limit) {
        return cancelAfter(limit, () -> work.increment(request, millis(seconds)));
    }

    @PostMapping("/ship")
    WebAsyncTask<String> ship(long order, double seconds, double limit) {
        return cancelAfter(limit, () -> work.ship(order, millis(seconds)));
    }

    /** An interrupted task may end before Spring has reported its timeout. */
    @ExceptionHandler(InterruptedException.class)
    @ResponseStatus(HttpStatus.SERVICE_UNAVAILABLE)
    void cancelled() {
    }

    private static WebAsyncTask<String> cancelAfter(double limit, Callable<String> task) {
        return new WebAsyncTask<>(millis(limit), task);
    }

    private static long millis(double seconds) {
        return Math.round(seconds * 1000);
    }
}
