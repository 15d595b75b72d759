import com.sun.net.httpserver.HttpServer;
import java.net.InetSocketAddress;

/** Serves its host name on port 8080, while 200 threads use all the CPU time that they get. */
public final class Busy {
  private static volatile long spins;

  public static void main(String[] arguments) throws Exception {
    byte[] name = System.getenv("HOSTNAME").getBytes();
    HttpServer server = HttpServer.create(new InetSocketAddress(8080), 1000);
    server.createContext("/", exchange -> {
      exchange.sendResponseHeaders(200, name.length);
      exchange.getResponseBody().write(name);
      exchange.close();
    });
    server.start();
    // The threads wait until all exist, because starting one needs CPU time too.
    java.util.concurrent.CountDownLatch started = new java.util.concurrent.CountDownLatch(1);
    for (int thread = 0; thread < 200; thread++) {
      new Thread(() -> {
        try {
          started.await();
        } catch (InterruptedException interrupted) {
          return;
        }
        while (true) {
          spins++;
        }
      }).start();
    }
    started.countDown();
  }
}
