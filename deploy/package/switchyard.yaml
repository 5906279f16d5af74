# A single node that only this machine can reach. After a change: systemctl restart switchyard
# All settings: /usr/share/doc/switchyard/docs/configuration.md
listen: 127.0.0.1:7480
data_dir: /var/lib/switchyard

# To serve other machines, change `listen` and set up credentials and TLS, as security.md describes.
# The group switchyard must be able to read these files.
#access:
#  root_key_file: /etc/switchyard/root.key
#tls:
#  cert: /etc/switchyard/node.pem
#  key: /etc/switchyard/node-key.pem

# The web console.
#console:
#  listen: 127.0.0.1:7443
