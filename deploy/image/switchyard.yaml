# The image's defaults: a single node. They are in a file, because variables in the image would override
# every configuration file that is mounted into it.
#
# Other machines can reach this address, so the node needs SWITCHYARD_ACCESS_ROOT_KEY_FILE,
# or SWITCHYARD_ACCESS_ALLOW_ANONYMOUS=true for a trial.
listen: 0.0.0.0:7480
data_dir: /data
