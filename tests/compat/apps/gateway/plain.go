// One connection of go-redis that neither retries nor reconnects. See ../README.md.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"os"

	"github.com/redis/go-redis/v9"
)

func check(err error) {
	if err != nil {
		log.Fatal("go-redis: ", err)
	}
}

func say(replies ...any) { check(json.NewEncoder(os.Stdout).Encode(replies)) }

func reply(command *redis.Cmd) any {
	value, err := command.Result()
	var refusal redis.Error
	if errors.As(err, &refusal) {
		return map[string]string{"error": refusal.Error()}
	}
	check(err)
	return value
}

func main() {
	options, err := redis.ParseURL(os.Getenv("REDIS_URL"))
	check(err)
	options.MaxRetries, options.PoolSize, options.ReadTimeout = -1, 1, -1
	client, ctx := redis.NewClient(options), context.Background()
	for input := json.NewDecoder(os.Stdin); input.More(); {
		var commands [][]any
		check(input.Decode(&commands))
		if commands[0][0] == "SUBSCRIBE" {
			subscriber := client.Subscribe(ctx, commands[0][1].(string))
			_, err := subscriber.Receive(ctx)
			check(err)
			say(1)
			for {
				message, err := subscriber.ReceiveMessage(ctx)
				check(err)
				say(message.Payload)
			}
		}
		if len(commands) == 1 {
			say(reply(client.Do(ctx, commands[0]...)))
			continue
		}
		pipeline := client.Pipeline()
		for _, command := range commands {
			pipeline.Do(ctx, command...)
		}
		// Each command has its own error.
		results, _ := pipeline.Exec(ctx)
		var replies []any
		for _, result := range results {
			replies = append(replies, reply(result.(*redis.Cmd)))
		}
		say(replies...)
	}
}
