package payments;

import jakarta.servlet.http.HttpServletRequest;
import java.io.IOException;
import java.net.URI;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpRequest.BodyPublishers;
import java.net.http.HttpResponse;
import java.net.http.HttpResponse.BodyHandlers;
import java.time.Duration;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.http.MediaType;
import org.springframework.http.ResponseEntity;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RequestBody;
import org.springframework.web.bind.annotation.RequestMapping;
import org.springframework.web.bind.annotation.RequestMethod;
import org.springframework.web.bind.annotation.RestController;

/** A Spring MVC application that books payments and refunds, and answers with its gateway's reply. */
@SpringBootApplication
@RestController
public class Application {
    private static final String GATEWAY = System.getenv("GATEWAY_URL");

    private final HttpClient http = HttpClient.newBuilder().version(HttpClient.Version.HTTP_1_1).build();
    private final IdempotentRequests idempotent;
    private final JdbcTemplate jdbc;

    Application(IdempotentRequests idempotent, JdbcTemplate jdbc) {
        this.idempotent = idempotent;
        this.jdbc = jdbc;
    }

    public static void main(String[] args) {
        SpringApplication.run(Application.class, args);
    }

    @RequestMapping(path = "/orders/{order}/payments", method = {RequestMethod.POST, RequestMethod.PUT})
    ResponseEntity<byte[]> pay(
            HttpServletRequest request, @PathVariable String order, @RequestBody(required = false) byte[] body)
            throws Exception {
        return idempotent.run(request, "payments", body, key -> book(request, "payment", order, body, key));
    }

    @PostMapping("/orders/{order}/refunds")
    ResponseEntity<byte[]> refund(
            HttpServletRequest request, @PathVariable String order, @RequestBody(required = false) byte[] body)
            throws Exception {
        return idempotent.run(request, "refunds", body, key -> book(request, "refund", order, body, key));
    }

    private ResponseEntity<byte[]> book(HttpServletRequest request, String kind, String order, byte[] body, String key)
            throws IOException, InterruptedException {
        String insert = "INSERT INTO booking (account, kind, order_id) VALUES (?, ?, ?) RETURNING id";
        Long booking = jdbc.queryForObject(insert, Long.class, request.getUserPrincipal().getName(), kind, order);
        // A rollback cannot undo the charge, so the gateway must recognize a retry by its key.
        HttpRequest charge = HttpRequest.newBuilder(URI.create(GATEWAY + "/" + kind))
                .header("Idempotency-Key", key)
                .timeout(Duration.ofSeconds(30))
                .POST(body == null ? BodyPublishers.noBody() : BodyPublishers.ofByteArray(body))
                .build();
        HttpResponse<byte[]> reply = http.send(charge, BodyHandlers.ofByteArray());
        return ResponseEntity.status(reply.statusCode())
                .contentType(MediaType.APPLICATION_OCTET_STREAM)
                .location(URI.create("/bookings/" + booking))
                .body(reply.body());
    }
}
