import io.leasehold.Leasehold;

/** Benchmarks the Java binding's reentrant lock. The only argument is a store URL. */
final class LeaseholdPeer {
    private LeaseholdPeer() {
    }

    public static void main(String[] args) {
        Leasehold client = Leasehold.connect(args[0]);
        Peer.serve(name -> client.lock(name).reentrant());
    }
}
