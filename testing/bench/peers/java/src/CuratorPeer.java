import java.net.URI;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.retry.ExponentialBackoffRetry;

/** Benchmarks Curator's mutex, set up as its guide shows. The only argument is a store URL. */
final class CuratorPeer {
    private CuratorPeer() {
    }

    static CuratorFramework connect(String url) throws InterruptedException {
        String address = URI.create(url).getAuthority();
        CuratorFramework client = CuratorFrameworkFactory.newClient(address, new ExponentialBackoffRetry(1000, 3));
        client.start();
        client.blockUntilConnected();
        return client;
    }

    public static void main(String[] args) throws InterruptedException {
        CuratorFramework client = connect(args[0]);
        Peer.serve(Peer.onThreads(name -> {
            InterProcessMutex mutex = new InterProcessMutex(client, "/curator/" + name);
            mutex.acquire();
            mutex.release();
        }), 16, 30_000);
    }
}
