import io.leasehold.JobResult;
import io.leasehold.Leasehold;
import io.leasehold.shedlock.LeaseholdLockProvider;
import java.time.Duration;

/** Benchmarks the Java binding. The arguments are {@code locks}, {@code contenders} or {@code jobs}, and a URL. */
final class LeaseholdPeer {
    private static final Duration STANDBY = Duration.ofMinutes(1);
    private static final Duration OVERDUE = Duration.ofHours(1);
    /** A job with a period keeps only its last two markers, so these must not pile up either. */
    private static final Duration REMEMBER = Duration.ofSeconds(1);
    /** Fewer than ShedLock's, because most of a firing is native code. */
    private static final int WARM_UP_FIRINGS = 3000;

    private LeaseholdPeer() {
    }

    public static void main(String[] args) {
        if (args[0].equals("contenders")) {
            ContendedPeer.serve(() -> {
                Leasehold own = Leasehold.connect(args[1]);
                return ContendedPeer.clientOf(name -> own.lock(name).reentrant());
            });
            return;
        }
        Leasehold client = Leasehold.connect(args[1]);
        if (args[0].equals("jobs")) {
            Peer.Firing provider =
                    ShedLockPeer.firingUnder(LeaseholdLockProvider.builder(client).noOldProvider().build());
            Peer.serveFirings(jobs(client), provider, WARM_UP_FIRINGS);
        } else {
            Peer.serve(name -> client.lock(name).reentrant());
        }
    }

    /** A period would allow a job only one firing per second, so each firing has a key instead. */
    private static Peer.Firing jobs(Leasehold client) {
        return (job, key) -> {
            JobResult<String> result =
                    client.job(job).key(key).remember(REMEMBER).standby(STANDBY).overdue(OVERDUE).run(run -> key);
            return result instanceof JobResult.Ran;
        };
    }
}
