package payments;

import io.leasehold.BusyException;
import io.leasehold.FingerprintMismatchException;
import io.leasehold.IdempotentCall;
import io.leasehold.JsonCodec;
import io.leasehold.LeaseLostException;
import io.leasehold.Leasehold;
import io.leasehold.StoreException;
import io.leasehold.spring.LeaseholdTemplate;
import jakarta.servlet.http.HttpServletRequest;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.time.Duration;
import java.util.Collections;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import org.slf4j.LoggerFactory;
import org.springframework.dao.DataAccessResourceFailureException;
import org.springframework.dao.TransientDataAccessException;
import org.springframework.http.HttpHeaders;
import org.springframework.http.MediaType;
import org.springframework.http.ResponseEntity;
import org.springframework.stereotype.Component;
import org.springframework.transaction.CannotCreateTransactionException;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionSystemException;
import org.springframework.util.Assert;
import org.springframework.web.multipart.MultipartRequest;
import tools.jackson.databind.json.JsonMapper;

/** Runs the work of a controller once for each {@code Idempotency-Key}. Copy this file into your project. */
@Component
public class IdempotentRequests {
    /** Gets a key for other systems. */
    public interface Work {
        ResponseEntity<byte[]> run(String key) throws Exception;
    }

    record Stored(int status, Map<String, String> headers, byte[] body) {}

    private static final class Rollback extends RuntimeException {
        private final transient ResponseEntity<byte[]> response;

        Rollback(ResponseEntity<byte[]> response) {
            this.response = response;
        }
    }

    // Visible ASCII, perhaps in quotes. Commas are refused, because they join repeated headers.
    private static final Pattern KEY = Pattern.compile("(\"?)([!#-+\\--~]{1,255})\\1");
    private static final int MAX_STORED = 64_000; // Leasehold stores up to 64 KiB of JSON
    private static final JsonMapper JSON = new JsonMapper();
    private static final JsonCodec<Stored> CODEC = new JsonCodec<>() {
        @Override
        public String toJson(Stored stored) {
            return JSON.writeValueAsString(stored);
        }

        @Override
        public Stored fromJson(String json) {
            return JSON.readValue(json, Stored.class);
        }
    };

    private final Leasehold client;
    private final LeaseholdTemplate template;

    public IdempotentRequests(Leasehold client, PlatformTransactionManager manager) {
        this.client = client;
        this.template = new LeaseholdTemplate(manager);
    }

    /** Call this from a method without {@code @Transactional}, and pass its {@code @RequestBody}. */
    public ResponseEntity<byte[]> run(HttpServletRequest request, String route, byte[] body, Work work)
            throws Exception {
        Assert.state(!(request instanceof MultipartRequest), "the fingerprint would lack the uploaded files");
        if (request.getUserPrincipal() == null) {
            return refuse(401, "Authenticate first.");
        }
        Matcher header = KEY.matcher(String.join(",", Collections.list(request.getHeaders("Idempotency-Key"))));
        if (!header.matches()) {
            return refuse(400, "Send one Idempotency-Key of 1 to 255 characters, such as a UUID.");
        }
        String key = digest(request.getUserPrincipal().getName(), route, header.group(2));
        // The parameters have the query, and also a form's fields, which the container takes out of the body.
        String content =
                digest(request.getMethod(), request.getRequestURI(), new TreeMap<>(request.getParameterMap()), body);
        IdempotentCall call = client.idempotent("http:" + key).fingerprint(content).waitFor(Duration.ZERO);
        try {
            Stored stored = template.run(call, CODEC, lease -> toStored(work.run(key)));
            return ResponseEntity.status(stored.status())
                    .headers(headers -> headers.setAll(stored.headers()))
                    .body(stored.body());
        } catch (Rollback rollback) {
            return rollback.response;
        } catch (FingerprintMismatchException mismatch) {
            return refuse(422, "This Idempotency-Key was used for another request.");
        } catch (BusyException busy) {
            return refuse(409, "A request with this Idempotency-Key is in progress.");
        } catch (StoreException | LeaseLostException | CannotCreateTransactionException | TransactionSystemException
                | DataAccessResourceFailureException | TransientDataAccessException outage) {
            LoggerFactory.getLogger(IdempotentRequests.class).error("{} is unavailable", route, outage);
            return refuse(503, "Try again with the same Idempotency-Key.");
        }
    }

    /** Runs before the commit, so an exception here rolls the work back. */
    private static Stored toStored(ResponseEntity<byte[]> response) {
        if (response.getStatusCode().value() >= 400) {
            throw new Rollback(response);
        }
        Map<String, String> headers = new HashMap<>();
        for (String name : List.of(HttpHeaders.CONTENT_TYPE, HttpHeaders.LOCATION)) {
            String value = response.getHeaders().getFirst(name);
            if (value != null) {
                headers.put(name, value);
            }
        }
        Stored stored = new Stored(response.getStatusCode().value(), headers, response.getBody());
        Assert.state(JSON.writeValueAsBytes(stored).length <= MAX_STORED, "the response is too large to store");
        return stored;
    }

    private static String digest(Object... parts) throws NoSuchAlgorithmException {
        return HexFormat.of().formatHex(MessageDigest.getInstance("SHA-256").digest(JSON.writeValueAsBytes(parts)));
    }

    private static ResponseEntity<byte[]> refuse(int status, String detail) {
        ResponseEntity.BodyBuilder response = ResponseEntity.status(status).contentType(MediaType.APPLICATION_JSON);
        if (status == 409 || status == 503) {
            response.header(HttpHeaders.RETRY_AFTER, "1");
        }
        return response.body(JSON.writeValueAsBytes(Map.of("detail", detail)));
    }
}
