// go-redis, with a password for Sentinel. See tests/compat/clients/sentinel.
package main

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

func main() {
	primary := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName:       "mymaster",
		SentinelAddrs:    strings.Split(os.Getenv("SENTINELS"), ","),
		SentinelPassword: os.Getenv("PASSWORD"),
		Password:         os.Getenv("PASSWORD"),
	})
	for number := 0; ; number++ {
		if err := primary.RPush(context.Background(), "go-redis", number).Err(); err != nil {
			fmt.Fprintln(os.Stderr, err)
		} else {
			fmt.Println(number)
		}
		time.Sleep(10 * time.Millisecond)
	}
}
