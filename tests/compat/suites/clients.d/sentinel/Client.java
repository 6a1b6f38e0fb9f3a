// Jedis, which learns of a new primary only from events. See tests/compat/clients/sentinel.
import java.util.Set;
import java.util.concurrent.Executors;
import java.util.concurrent.TimeUnit;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import redis.clients.jedis.*;
import redis.clients.jedis.exceptions.JedisException;

public class Client {
  public static void main(String[] args) throws InterruptedException {
    String addresses = System.getenv("SENTINELS"), password = System.getenv("PASSWORD");
    if (args[0].equals("subscriber")) subscribe(addresses, password);
    var pool = new JedisSentinelPool("mymaster", Set.of(addresses.split(",")), password);
    for (long number = 0; ; number++) {
      try (Jedis primary = pool.getResource()) {
        primary.rpush("jedis", Long.toString(number));
        System.out.println(number);
      } catch (JedisException error) {
        System.err.println(error);
      }
      Thread.sleep(10);
    }
  }

  static void subscribe(String addresses, String password) throws InterruptedException {
    var subscribers = new JedisSentinelPool("mymaster",
        Stream.of(addresses.split(",")).map(HostAndPort::from).collect(Collectors.toSet()),
        DefaultJedisClientConfig.builder().password(password).blockingSocketTimeoutMillis(3000).build(),
        DefaultJedisClientConfig.builder().build());
    var timer = Executors.newSingleThreadScheduledExecutor();
    while (true) {
      var listener = new JedisPubSub() {
        public void onMessage(String channel, String message) { System.out.println(message); }
      };
      var pings = timer.scheduleWithFixedDelay(
          () -> { if (listener.isSubscribed()) listener.ping(); }, 1, 1, TimeUnit.SECONDS);
      try (Jedis primary = subscribers.getResource()) {
        primary.subscribe(listener, "news");
      } catch (JedisException error) {
        System.err.println(error);
      }
      pings.cancel(false);
      Thread.sleep(500);
    }
  }
}
