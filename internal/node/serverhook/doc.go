// Package serverhook starts the servers of `switchyard dev`, of package switchyardtest and of the simulator. What sets them
// apart is no part of server.Config, so that no file and no variable can give a test clock to a server with real tasks.
package serverhook
