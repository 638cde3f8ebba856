package reactive;

import java.time.Duration;
import java.util.concurrent.TimeoutException;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.http.HttpStatus;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.ResponseStatus;
import org.springframework.web.bind.annotation.RestController;
import reactor.core.publisher.Mono;

/** A WebFlux application that increments the counter. A request is cancelled at its limit, or if its client leaves. */
@SpringBootApplication
public class Application {
    public static void main(String[] args) {
        SpringApplication.run(Application.class, args);
    }

    @RestController
    static class Routes {
        private final Counter counter;

        Routes(Counter counter) {
            this.counter = counter;
        }

        @PostMapping("/mono")
        Mono<String> mono(String request, double seconds, double limit) {
            return counter.mono(request, time(seconds)).timeout(time(limit));
        }

        @PostMapping("/future")
        Mono<String> future(String request, double seconds, double limit) {
            return Mono.fromFuture(counter.future(request, time(seconds))).timeout(time(limit));
        }

        @PostMapping("/flux")
        Mono<String> flux(String request, double seconds, double limit) {
            return counter.flux(request, time(seconds)).single().timeout(time(limit));
        }

        /** Takes no lock. */
        @PostMapping("/ship")
        Mono<String> ship() {
            return Mono.just("done");
        }

        @ExceptionHandler(TimeoutException.class)
        @ResponseStatus(HttpStatus.SERVICE_UNAVAILABLE)
        void cancelled() {
        }

        private static Duration time(double seconds) {
            return Duration.ofMillis(Math.round(seconds * 1000));
        }
    }
}
