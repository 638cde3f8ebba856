import io.leasehold.BusyException;
import io.leasehold.FailOpenLock;
import io.leasehold.Held;
import io.leasehold.Job;
import io.leasehold.JobResult;
import io.leasehold.JobRun;
import io.leasehold.Lease;
import io.leasehold.LeaseLock;
import io.leasehold.LeaseLostException;
import io.leasehold.Leasehold;
import io.leasehold.LeaseholdException;
import io.leasehold.ReentrantLeaseLock;
import io.leasehold.ShedLockRun;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.time.Duration;
import java.time.Instant;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CancellationException;
import java.util.concurrent.CompletableFuture;

/** Makes one call with the Java binding. {@code front_ends.py} describes the protocol. */
final class Driver {
    private static final BufferedReader INPUT = new BufferedReader(new InputStreamReader(System.in));
    private static final Map<String, String> OPTIONS = new HashMap<>();

    private Driver() {
    }

    public static void main(String[] arguments) throws IOException, InterruptedException {
        for (int index = 2; index < arguments.length; index++) {
            String[] option = arguments[index].split("=", 2);
            OPTIONS.put(option[0], option[1]);
        }
        Leasehold.Builder builder = Leasehold.builder();
        option("url").ifPresent(builder::url);
        duration("timeout").ifPresent(builder::timeout);
        Leasehold client = builder.connect();
        option("connected").ifPresent(value -> client.inspect(arguments[1]));
        System.out.println("ready");
        INPUT.readLine();
        String kind = arguments[0];
        String name = arguments[1];
        try {
            if (kind.equals("schedule")) {
                // The JVM's exit closes it.
                makeJob(client, name).schedule(Driver::jobCode).awaitEnd();
                return;
            }
            System.out.println(switch (kind) {
                case "job" -> job(client, name);
                case "shedlock" -> shedLock(client, name);
                case "fail_open" -> failOpen(lock(client, name).failOpen());
                case "reentrant" -> reentrant(lock(client, name));
                default -> hold(kind, lock(client, name));
            });
        } catch (CancellationException failed) {
            System.out.println("released");
        } catch (BusyException error) {
            System.out.println(error.cooldown().isPresent() ? error.code() + " cooldown" : error.code());
        } catch (LeaseLostException error) {
            System.out.println(error.code() + " " + error.reason().name().toLowerCase(Locale.ROOT));
        } catch (LeaseholdException error) {
            System.err.println(error.getMessage());
            System.out.println(error.code());
        }
    }

    private static Optional<String> option(String name) {
        return Optional.ofNullable(OPTIONS.get(name));
    }

    private static Optional<Duration> duration(String name) {
        return option(name).map(millis -> Duration.ofMillis(Long.parseLong(millis)));
    }

    private static LeaseLock lock(Leasehold client, String name) {
        LeaseLock lock = OPTIONS.containsKey("shared") ? client.readLock(name) : client.lock(name);
        lock = option("slots").map(slots -> client.semaphore(name, Integer.parseInt(slots))).orElse(lock);
        lock = duration("ttl").map(lock::ttl).orElse(lock);
        lock = duration("at_least").map(lock::atLeast).orElse(lock);
        return option("note").map(lock::note).orElse(lock);
    }

    private static String userCode() throws IOException {
        System.out.println("held");
        return INPUT.readLine();
    }

    private static String hold(String kind, LeaseLock lock) throws IOException, InterruptedException {
        Optional<Duration> wait = duration("wait");
        Optional<Lease> lease = switch (kind) {
            case "try" -> lock.tryAcquire();
            default -> Optional.of(wait.isPresent() ? lock.acquire(wait.get()) : lock.acquire());
        };
        if (lease.isEmpty()) {
            return "busy";
        }
        if (userCode().equals("await_loss")) {
            CompletableFuture<LeaseLostException> lost = new CompletableFuture<>();
            lease.get().onLost(lost::complete);
            throw lost.join();
        }
        lease.get().release();
        return "released";
    }

    private static String failOpen(FailOpenLock lock) throws IOException, InterruptedException {
        Optional<Duration> wait = duration("wait");
        try (Held held = wait.isPresent() ? lock.acquire(wait.get()) : lock.acquire()) {
            System.out.println(held.lease().isPresent() ? "held" : "unprotected");
            INPUT.readLine();
        }
        return "released";
    }

    private static String reentrant(LeaseLock options) throws IOException, InterruptedException {
        ReentrantLeaseLock lock = options.reentrant();
        Optional<Duration> wait = duration("wait");
        if (wait.isPresent()) {
            lock.lockWithin(wait.get());
        } else {
            lock.lock();
        }
        lock.lock();
        while (lock.isHeldByCurrentThread()) {
            userCode();
            lock.unlock();
        }
        return "released";
    }

    private static String jobCode(JobRun run) throws IOException, InterruptedException {
        String ending = userCode();
        if (ending.equals("describe")) {
            System.out.println(run.attempt() + " " + run.periodStart().orElse(Instant.EPOCH).getEpochSecond());
            ending = INPUT.readLine();
        }
        if (ending.equals("fail")) {
            run.setFailureReason("no rows");
            throw new CancellationException();
        }
        if (ending.equals("await_loss")) {
            Thread.sleep(Long.MAX_VALUE);
        }
        return "released";
    }

    private static Job makeJob(Leasehold client, String name) {
        Job job = client.job(name);
        job = option("period").map(job::period).orElse(job);
        job = duration("ttl").map(job::ttl).orElse(job);
        job = duration("at_least").map(job::atLeast).orElse(job);
        job = duration("at_most").map(job::atMost).orElse(job);
        job = duration("overdue").map(job::overdue).orElse(job);
        job = option("key").map(job::key).orElse(job);
        job = duration("standby").map(job::standby).orElse(job);
        job = option("retries").map(Integer::parseInt).map(job::retries).orElse(job);
        job = duration("retry_delay").map(job::retryDelay).orElse(job);
        return duration("catch_up").map(job::catchUp).orElse(job);
    }

    private static String job(Leasehold client, String name) throws IOException, InterruptedException {
        JobResult<String> result = makeJob(client, name).run(Driver::jobCode);
        if (!(result instanceof JobResult.Skipped<String> skip)) {
            return "released";
        }
        return switch (skip.reason()) {
            case HELD, COOLDOWN -> "skipped";
            case PAUSED -> "paused";
            case DONE -> "done";
            case GAVE_UP -> "gave_up";
        };
    }

    private static String shedLock(Leasehold client, String name) throws IOException {
        Optional<ShedLockRun> run =
                ShedLockRun.begin(client, name, Duration.ofSeconds(30), Duration.ZERO, Optional.empty());
        if (run.isEmpty()) {
            return "skipped";
        }
        run.get().end(userCode().equals("fail") ? "failed" : null, Duration.ZERO);
        return "released";
    }
}
