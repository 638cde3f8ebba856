package applications;

import io.leasehold.Leasehold;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.function.Function;
import tools.jackson.databind.JsonNode;
import tools.jackson.databind.json.JsonMapper;

/** Runs programs on the Java framework that the argument names. */
public final class Main {
    private Main() {
    }

    public static void main(String[] arguments) {
        try {
            serve(arguments[0]);
        } catch (Exception failure) {
            failure.printStackTrace();
            System.exit(1);
        }
        System.exit(0);
    }

    private static void serve(String framework) throws Exception {
        Log log = Log.install();
        JsonMapper json = new JsonMapper();
        ExecutorService threads = Executors.newFixedThreadPool(2 * Pools.SIZE);
        BufferedReader input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        Function<Pools, Caller> callers = null;
        Leasehold prober = null;
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            JsonNode request = json.readTree(line);
            if (callers == null) {
                callers = start(framework, request.get("store").asString());
                prober = Leasehold.connect(request.get("store").asString());
            }
            Pools pools = new Pools(request.get("database"), request.get("isolation").asString());
            List<Future<Caller.Outcome>> running = new ArrayList<>();
            for (JsonNode steps : request.get("callers")) {
                Caller caller = callers.apply(pools);
                Leasehold otherClient = prober;
                running.add(threads.submit(() -> caller.serve(steps, otherClient)));
            }
            List<Caller.Outcome> outcomes = new ArrayList<>();
            for (Future<Caller.Outcome> outcome : running) {
                outcomes.add(outcome.get());
            }
            System.out.println(json.writeValueAsString(Map.of("callers", outcomes, "log", log.take())));
        }
    }

    private static Function<Pools, Caller> start(String framework, String store) {
        switch (framework) {
            case "jdbc":
                Leasehold client = Leasehold.connect(store);
                return pools -> new JdbcCaller(client, pools);
            case "spring-jdbc":
                return Application.start(store, TemplateCaller.Beans.class, TemplateCaller::new);
            case "spring-programmatic":
                return Application.start(store, TemplateCaller.Beans.class, ProgrammaticCaller::new);
            case "spring-jpa":
                return Application.start(store, JpaCaller.Beans.class, JpaCaller::new);
            default:
                throw new IllegalArgumentException("there is no framework " + framework);
        }
    }
}
