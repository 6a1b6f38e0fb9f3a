// go-redis, with a password for Sentinel. See tests/compat/clients/sentinel.
package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

func main() {
	addresses, password := os.Getenv("SENTINELS"), os.Getenv("PASSWORD")
	primary := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName:       "mymaster",
		SentinelAddrs:    strings.Split(addresses, ","),
		SentinelPassword: password,
		Password:         password,
		Dialer:           (&net.Dialer{Timeout: 500 * time.Millisecond}).DialContext,
		DialerRetries:    1,
		DialTimeout:      10 * time.Second,
		MaxRetries:       1,
		ReadTimeout:      time.Second,
	})
	if os.Args[1] == "subscriber" {
		subscribe(context.Background(), primary)
	}
	for number := 0; ; number++ {
		if err := primary.RPush(context.Background(), "go-redis", number).Err(); err != nil {
			fmt.Fprintln(os.Stderr, err)
		} else {
			fmt.Println(number)
		}
		time.Sleep(10 * time.Millisecond)
	}
}

func subscribe(ctx context.Context, primary *redis.Client) {
	for {
		pubsub := primary.Subscribe(ctx, "news")
		for {
			reply, err := pubsub.ReceiveTimeout(ctx, time.Second)
			if err != nil && pubsub.Ping(ctx) == nil {
				reply, err = pubsub.ReceiveTimeout(ctx, 2*time.Second)
			}
			if err != nil {
				break
			}
			if message, ok := reply.(*redis.Message); ok {
				fmt.Println(message.Payload)
			}
		}
		pubsub.Close()
		time.Sleep(500 * time.Millisecond)
	}
}
