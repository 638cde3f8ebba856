import java.net.URI;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.ExponentialBackoffRetry;

/** Benchmarks Curator's mutex, set up as its guide shows. The only argument is a store URL. */
final class CuratorPeer {
    private CuratorPeer() {
    }

    public static void main(String[] args) throws InterruptedException {
        String address = URI.create(args[0]).getAuthority();
        CuratorFramework client = CuratorFrameworkFactory.newClient(address, new ExponentialBackoffRetry(1000, 3));
        client.start();
        client.blockUntilConnected();
        Peer.serve(Peer.onThreads(name -> {
            InterProcessMutex mutex = new InterProcessMutex(client, "/curator/" + name);
            mutex.acquire();
            mutex.release();
        }), 16, 30_000);
    }
}
