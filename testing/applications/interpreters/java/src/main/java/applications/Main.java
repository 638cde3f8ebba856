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
        Leasehold prober = null;
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            Request request = new Request(json.readTree(line));
            if (prober == null) {
                prober = Leasehold.connect(request.store());
            }
            Pools.of(request).closeOthers();
            List<Future<Caller.Outcome>> running = new ArrayList<>();
            for (JsonNode steps : request.json().get("callers")) {
                Caller caller = newCaller(framework, request);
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

    private static Caller newCaller(String framework, Request request) {
        return switch (framework) {
            case "jdbc" -> new JdbcCaller(request);
            case "spring-jdbc" -> new TemplateCaller(request, Application.of(request, TemplateCaller.Beans.class));
            case "spring-programmatic" ->
                new ProgrammaticCaller(request, Application.of(request, TemplateCaller.Beans.class));
            case "spring-mybatis" -> new MyBatisCaller(request, Application.of(request, MyBatisCaller.Beans.class));
            case "spring-jpa" -> new JpaCaller(request, Application.of(request, JpaCaller.Beans.class));
            default -> throw new IllegalArgumentException("there is no framework " + framework);
        };
    }
}
