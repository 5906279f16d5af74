"""Values as the server stores them after an app's codecs."""
